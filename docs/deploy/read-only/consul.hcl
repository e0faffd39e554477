# The policy of a token that can inspect the locks with the prefix locks/.
key_prefix "locks/" { policy = "read" }
session_prefix "" { policy = "read" }
agent_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
operator = "read"
