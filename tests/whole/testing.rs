//! `ottla::testing`, as the tests of other projects use it.

#[rustfmt::skip]
#[expect(unused_variables, reason = "the example leaves the clients to its reader")]
mod example;

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use ottla::testing::{Builder, Cluster, Error};
use rustix::process::Signal;

use crate::lab::run::run_against;
use crate::lab::{in_own_process, until_answer};

fn run(cluster: &Cluster, line: &str, input: &str) -> String {
    run_against(&cluster.bootstrap(), line, input).succeeded()
}

#[test]
fn the_example_that_runs_here_is_the_manuals() {
    let page = include_str!("../../docs/your-tests.md");
    let (_, rest) = page.split_once("```rust\n").unwrap();
    let (shown, _) = rest.split_once("```").unwrap();
    let (_, compiled) = include_str!("testing/example.rs")
        .split_once("\n\n")
        .unwrap();
    assert_eq!(compiled, shown);
}

/// These are the only Rust items that users' programs may rely on, so their signatures must stay.
#[test]
fn every_item_that_the_manual_names_keeps_its_signature() -> Result<(), Error> {
    let builder: Builder = Cluster::builder().nodes(2).config("num.partitions", "6");
    let mut cluster: Cluster = builder.start()?;
    let addresses: [Option<SocketAddr>; 3] = [1, 2, 3].map(|id: i32| cluster.address(id));
    let [Some(first), Some(second), None] = addresses else {
        panic!("{addresses:?}");
    };
    let bootstrap: String = cluster.bootstrap();
    assert_eq!(bootstrap, format!("{first},{second}"));
    let () = cluster.stop_node(2)?;
    let () = cluster.start_node(2)?;
    assert_eq!(cluster.address(2), Some(second));

    let single: Cluster = Cluster::start()?;
    let directory: &Path = single.directory();
    assert!(directory.is_dir());
    Ok(())
}

#[tokio::test]
async fn a_node_starts_restarts_and_cleans_up_inside_a_runtime() {
    let mut cluster = Cluster::start().unwrap();
    run(&cluster, "produce t", "kept\n");
    cluster.stop_node(1).unwrap();
    cluster.start_node(1).unwrap();
    assert_eq!(run(&cluster, "consume t -o start -n 1", ""), "kept\n");
    assert!(matches!(cluster.stop_node(2), Err(Error::UnknownNode(2))));
    let directory = cluster.directory().to_owned();
    assert!(directory.join("node-1").is_dir());
    drop(cluster);
    assert!(!directory.exists());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn three_nodes_fail_over_and_leave_the_process_as_it_was() {
    in_own_process(|_| {
        let threads_and_files = || {
            let entries = |dir| fs::read_dir(dir).unwrap().flatten().map(|it| it.path());
            let threads =
                entries("/proc/self/task").flat_map(|it| fs::read_to_string(it.join("comm")));
            let files = entries("/proc/self/fd").flat_map(fs::read_link);
            (threads.collect::<Vec<_>>(), files.collect::<Vec<_>>())
        };
        // The first runtime of a process opens a pair of sockets for good.
        drop(
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build(),
        );
        let before = threads_and_files();

        let mut cluster = Cluster::builder().nodes(3).start().unwrap();
        run(&cluster, "topic create t -p 3 --replication-factor 3", "");
        cluster.stop_node(2).unwrap();
        assert!(TcpStream::connect(cluster.address(2).unwrap()).is_err());
        run(&cluster, "produce t", "one\n");
        cluster.start_node(2).unwrap();
        assert_eq!(
            run(&cluster, "consume t --group g -o start -n 1", ""),
            "one\n"
        );

        let status = fs::read_to_string("/proc/self/status").unwrap();
        let caught = status.lines().find_map(|it| it.strip_prefix("SigCgt:"));
        let caught = u64::from_str_radix(caught.unwrap().trim(), 16).unwrap();
        for signal in [Signal::INT, Signal::TERM, Signal::USR1] {
            assert_eq!(caught & (1 << (signal.as_raw() - 1)), 0, "{signal:?}");
        }
        drop(cluster);
        until_answer(threads_and_files, |now| *now == before);
    });
}

#[test]
fn a_cluster_that_cannot_start_says_why() {
    // Only one of the nodes gets this address, and it must not wait for the others for ever.
    let contested = crate::lab::free_address().to_string();
    for (key, value) in [
        ("num.partitions", "many"),
        ("node.id", "7"),
        ("http.listener", &contested),
    ] {
        let error = Cluster::builder()
            .nodes(3)
            .config(key, value)
            .start()
            .unwrap_err();
        assert!(error.to_string().contains(key), "{error}");
    }
    assert!(matches!(
        Cluster::builder().nodes(0).start(),
        Err(Error::NoNodes)
    ));
}
