//! [`ResourceClient`]: a worker's connection to the resource.

use std::io;

use leasehold::fencing::Sequencer;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

/// A worker's connection to the resource.
#[derive(Debug)]
pub(crate) struct ResourceClient(BufReader<TcpStream>);

/// The counter values that a worker has read. `fenced` is `None` if the fence rejected the read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Numbers {
    unfenced: u64,
    fenced: Option<u64>,
}

impl ResourceClient {
    pub(crate) async fn connect(port: u16, worker: usize) -> io::Result<ResourceClient> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let mut client = ResourceClient(BufReader::new(stream));
        client.request(&format!("worker {worker}")).await?;
        Ok(client)
    }

    pub(crate) async fn read(&mut self, sequencer: &Sequencer) -> io::Result<Numbers> {
        let answer = self.request(&format!("read {sequencer}")).await?;
        let (unfenced, fenced) = answer.split_once(' ').ok_or(io::ErrorKind::InvalidData)?;
        let unfenced = unfenced.parse().map_err(io::Error::other)?;
        Ok(Numbers { unfenced, fenced: fenced.parse().ok() })
    }

    /// Writes the next values. If the fence rejected the read, it also rejects the write.
    pub(crate) async fn write_next(&mut self, sequencer: &Sequencer, read: Numbers) -> io::Result<()> {
        let fenced = read.fenced.unwrap_or_default() + 1;
        self.request(&format!("write {sequencer} {} {fenced}", read.unfenced + 1)).await.map(drop)
    }

    async fn request(&mut self, line: &str) -> io::Result<String> {
        self.0.get_mut().write_all(format!("{line}\n").as_bytes()).await?;
        let mut answer = String::new();
        match self.0.read_line(&mut answer).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(answer.trim_end().to_owned()),
        }
    }
}
