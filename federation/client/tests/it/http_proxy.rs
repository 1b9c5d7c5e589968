//! A fake HTTP proxy, which alone can resolve the name of a server.

use federation_client::Servers;
use federation_kit::http_proxy::HttpProxy;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const SERVER: &str = "server.invalid:7400";

/// Returns a list that leads to `address` only through the proxy, and the proxy's task.
pub(crate) async fn behind_proxy(address: &str) -> (Servers, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = HttpProxy::new(&listener.local_addr().unwrap().to_string(), "").unwrap();
    let servers = Servers::new(vec![address.to_owned()]).unwrap();
    let servers = servers
        .with_overrides([(address.to_owned(), SERVER.to_owned())].into())
        .unwrap();
    let address = address.to_owned();
    let mut task = JoinSet::new();

    task.spawn(async move {
        let mut tunnels = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            tunnels.spawn(tunnel(client, address.clone()));
        }
    });
    (servers.with_proxy(Some(proxy)), task)
}

async fn tunnel(mut client: TcpStream, address: String) -> std::io::Result<()> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(client.read_u8().await?);
    }
    assert!(request.starts_with(format!("CONNECT {SERVER} ").as_bytes()));
    let mut server = TcpStream::connect(address).await?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}
