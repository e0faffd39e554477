import java.io.File;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.server.DataTree;
import org.apache.zookeeper.server.persistence.FileTxnSnapLog;

/** Writes a snapshot into the directory args[0], in which each further path has one sequence number left. */
public class Overflow {
    public static void main(String[] args) throws Exception {
        DataTree tree = new DataTree();
        for (int i = 1; i < args.length; i++) {
            tree.createNode(args[i], new byte[0], ZooDefs.Ids.OPEN_ACL_UNSAFE, 0, -1, 1, 1);
        }
        for (int i = 1; i < args.length; i++) {
            tree.setCversionPzxid(args[i], Integer.MAX_VALUE - 1, 1);
        }
        tree.lastProcessedZxid = 1;
        File directory = new File(args[0]);
        new FileTxnSnapLog(directory, directory).save(tree, new ConcurrentHashMap<>(), true);
    }
}
