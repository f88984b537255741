//! A load of many consumer groups. Each member has its own connection, and all members run on one
//! thread.
//!
//! - Orders arrive as lines on stdin, and each is answered by one line of JSON. The caller owns the
//!   nodes, and may inspect or kill them between orders.
//! - Durations are never judged. Each violated guarantee is recorded as a problem, and the answer
//!   to `check` lists the problems.

mod board;
mod check;
mod classic;
mod consumer;
mod finder;
mod member;
mod spread;

use std::io::{self, BufRead as _, Write as _};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::ValueEnum;
use ottla::clock;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use self::board::Board;
use self::member::{Member, Shared};

/// The capacity of the queue of orders. The caller waits for each answer before it sends the next
/// order.
const ORDERS_MAX: usize = 4;
/// The timeout for any order.
const PATIENCE: Duration = Duration::from_mins(3);
/// How often to check whether an order is complete. The members record the exact times themselves.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Which protocol the members speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Protocol {
    /// `JoinGroup`, `SyncGroup`, `Heartbeat`.
    Classic,
    /// `ConsumerGroupHeartbeat`.
    Consumer,
}

/// The groups to run, and the cluster to run them on.
#[derive(Clone, Debug)]
pub struct Options {
    /// The bootstrap nodes.
    pub bootstrap: Vec<SocketAddr>,
    /// The topic that the groups subscribe to. It must exist.
    pub topic: String,
    /// How many groups.
    pub groups: usize,
    /// Members of each.
    pub members: usize,
    /// The group protocol.
    pub protocol: Protocol,
    /// The interval between a member's heartbeats, if the protocol lets the member choose it.
    pub heartbeat: Duration,
    /// The interval between a member's commits.
    pub commit: Duration,
    /// The seed for the times at which the members start their intervals.
    pub seed: u64,
}

/// Carries out orders until there are no more.
///
/// # Errors
/// The topic does not exist, its metadata cannot be fetched, or an order is invalid.
pub fn run(options: Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("start a runtime")?;
    LocalSet::new().block_on(&runtime, serve(options))
}

async fn serve(options: Options) -> Result<()> {
    let mut orders = orders().context("start a thread")?;
    let groups = options.groups;
    let members = options.members;
    let shared = Rc::new(Shared::new(options).await?);
    for group in 0..groups {
        for place in 0..members {
            let member = Member::new(shared.clone(), group, place);
            tokio::task::spawn_local(member.run());
        }
    }
    while let Some(order) = orders.recv().await {
        let answer = carry_out(&shared, &order).await?;
        writeln!(io::stdout().lock(), "{answer}").context("answer")?;
    }
    Ok(())
}

/// Reads the orders from stdin on a separate thread.
fn orders() -> io::Result<mpsc::Receiver<String>> {
    let (to, orders) = mpsc::channel(ORDERS_MAX);
    let read = move || {
        for line in io::stdin().lock().lines().map_while(io::Result::ok) {
            if to.blocking_send(line).is_err() {
                break;
            }
        }
    };
    std::thread::Builder::new()
        .name("orders".to_owned())
        .spawn(read)?;
    Ok(orders)
}

async fn carry_out(shared: &Rc<Shared>, order: &str) -> Result<Value> {
    let words: Vec<_> = order.split_whitespace().collect();
    Ok(match words.as_slice() {
        ["find"] => {
            let came = until(shared, Board::is_connected).await;
            json!({"came": came, "nodes": shared.board.borrow().nodes()})
        }
        ["join"] => {
            shared.board.borrow_mut().begin(clock::uptime());
            shared.open();
            let came = until(shared, Board::is_stable).await;
            let board = shared.board.borrow();
            json!({"came": came, "groups": spread::told(board.to_stable()), "rejoined": board.rejoined})
        }
        ["hold", seconds] => {
            let seconds = seconds.parse().context("how long")?;
            hold(shared, Duration::from_secs(seconds)).await
        }
        ["lose", node] => {
            let node = node.parse().context("which node")?;
            json!({"groups": shared.board.borrow_mut().lose(node, clock::uptime())})
        }
        ["back"] => {
            // This order comes once the node is dead. Stop committing, so that `check` can find
            // only the commits that were acknowledged or in flight before.
            shared.is_committing.set(false);
            let before = shared.board.borrow().rejoined;
            let came = until(shared, Board::is_back).await;
            let board = shared.board.borrow();
            json!({"came": came, "groups": spread::told(board.to_back()), "rejoined": board.rejoined - before})
        }
        ["check"] => check::all(shared, Instant::now() + PATIENCE).await,
        _ => bail!("an order that is none: {order:?}"),
    })
}

async fn hold(shared: &Rc<Shared>, wait: Duration) -> Value {
    shared.board.borrow_mut().window = Some(board::Window::default());
    sleep(wait).await;
    let mut board = shared.board.borrow_mut();
    let window = board.window.take().unwrap_or_default();
    json!({
        "came": board.is_stable(),
        "heartbeats": spread::told(window.heartbeats),
        "commits": spread::told(window.commits),
        "offsets": window.offset_count,
    })
}

/// Waits until `is_so` holds, and returns whether that happened in time.
async fn until(shared: &Rc<Shared>, is_so: impl Fn(&Board) -> bool) -> bool {
    let deadline = Instant::now() + PATIENCE;
    while !is_so(&shared.board.borrow()) {
        if Instant::now() > deadline {
            return false;
        }
        sleep(LOOK_EVERY).await;
    }
    true
}
