//! The example of docs/your-tests.md, word for word.

use ottla::testing::{Cluster, Error};

#[tokio::test]
async fn orders_survive_a_failover() -> Result<(), Error> {
    let mut cluster = Cluster::builder().nodes(3).config("num.partitions", "6").start()?;
    let bootstrap_servers = cluster.bootstrap();
    // Connect your producer to `bootstrap_servers` here.
    cluster.stop_node(2)?;
    // Check here that your consumer still gets every order.
    cluster.start_node(2)
}
