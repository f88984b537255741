//! A2: nothing is served before authentication on any port of a secured cluster.
//!
//! Every request is first shown to be answered for somebody who may ask it, so that silence means a
//! refusal and not a broken request.

use std::net::{SocketAddr, TcpStream};

use std::sync::Arc;

use ottla::security::client::Login;
use ottla::security::node_secret::NodeSecret;
use ottla::wire::api::ApiKey;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::api_versions::ApiVersionsRequest;
use ottla::wire::messages::describe_cluster::DescribeClusterRequest;
use ottla::wire::messages::transfer_quorum::TransferQuorumRequest;

use ottla::wire::private::{PrivateApi, PrivateRequest};
use ottla_launch::NodeProcess;

use super::sasl::{SCRAM, create_user, handshake, is_served, log_in, logged_in, user};
use super::{generated_request, listen, secured};
use crate::lab::client::Client;
use crate::lab::http::{http_get, http_socket};
use crate::lab::keys::Authority;
use crate::lab::records::{batch, create, produce};
use crate::lab::secured::AUTHORIZER;
use crate::lab::{IDS, Lab, assert_says, at, until};

/// A name for messages, and a frame.
type Asked = (String, Vec<u8>);
/// A description, and how such a client connects.
type Stranger<'a> = (&'a str, &'a dyn Fn(SocketAddr) -> Client);

/// Each API in its oldest and newest version, but for the two that begin a login.
fn client_requests() -> Vec<Asked> {
    let apis = ApiKey::ALL
        .iter()
        .filter(|api| ![ApiKey::ApiVersions, ApiKey::SaslHandshake].contains(api));
    let cases =
        apis.flat_map(|api| [api.served().min, api.served().max].map(|version| (*api, version)));
    let request = |(api, version): (ApiKey, i16)| {
        // Every choice is 1: with zeros, a produce would ask for no answer.
        let choices: &[u8] = if api == ApiKey::Produce {
            &[1; 64]
        } else {
            &[]
        };
        (
            format!("{api} v{version}"),
            generated_request(api, version, choices),
        )
    };
    cases.map(request).collect()
}

fn node_requests() -> Vec<Asked> {
    let request = |api| {
        let frame = PrivateRequest {
            api,
            correlation_id: 7,
            body: b"",
        }
        .encode()
        .unwrap();
        (format!("{api:?}"), frame.into_bytes().unwrap().to_vec())
    };
    PrivateApi::ALL.map(request).into()
}

/// Whether anything comes back that is an answer to request 7.
fn is_answered(mut client: Client, frame: &[u8]) -> bool {
    client.send(frame);
    client
        .receive_bytes(8)
        .is_some_and(|head| head[4..] == 7_i32.to_be_bytes())
}

fn assert_only_members_are_served(
    address: SocketAddr,
    requests: &[Asked],
    member: &dyn Fn(SocketAddr) -> Client,
    strangers: &[Stranger<'_>],
) {
    for (name, frame) in requests {
        assert!(
            is_answered(member(address), frame),
            "{name} is not answered for anybody"
        );
        for (who, connect) in strangers {
            assert!(
                !is_answered(connect(address), frame),
                "{name} is answered for {who}"
            );
        }
    }
}

/// Three nodes with SCRAM over TLS and ACLs that replicate.
fn cluster(settings: &[&str]) -> Lab {
    let mut lab = Lab::three().with_keys();
    listen(
        &mut lab,
        "SASL_SSL",
        &[settings, &[AUTHORIZER, "http.anonymous="]].concat(),
    );
    let nodes = IDS.map(|id| lab.node(id));
    let can_log_in = |name| {
        nodes
            .iter()
            .all(|node| log_in(&mut lab.connect_tls(node.address()), &user(name)).is_ok())
    };
    until("every node knows the administrator", || can_log_in("admin"));
    let admin = |node: &NodeProcess| logged_in(lab.connect_tls(node.address()), "admin");
    assert_eq!(create_user(&mut admin(nodes[0]), "bob"), ErrorCode::None);
    until("every node knows bob", || can_log_in("bob"));
    until("a topic has three replicas", || {
        create(&mut admin(nodes[0]), "t", 1, 3) == ErrorCode::None
    });
    until("a record is replicated", || {
        nodes
            .iter()
            .any(|node| produce(&mut admin(node), "t", -1, &batch(&["x"])).0 == ErrorCode::None)
    });
    lab
}

#[test]
fn a_cluster_with_a_secret_serves_no_stranger_on_any_port() {
    let lab = cluster(&["cluster.secret.file={}/secret.txt"]);
    lab.write("other", "a secret of another cluster");
    let secret = |file| Login::Node(Arc::new(NodeSecret::read(&lab.path(file)).unwrap()));
    let ours = secret("secret.txt");
    let theirs = secret("other");
    let tried = |mut client: Client, login: &Login, is_right: bool| {
        assert_eq!(log_in(&mut client, login).is_ok(), is_right);
        client
    };
    let begun = |mut client: Client, mechanism: &str| {
        assert_eq!(handshake(&mut client, 1, mechanism), Some(ErrorCode::None));
        client
    };
    let mut requests = client_requests();
    let nobody = user("nobody");
    // It is answered in the middle of a login, with a refusal.
    requests.retain(|(name, _)| !name.starts_with("SaslAuthenticate"));
    // Each request takes five connections and two logins, so the nodes share the requests on their
    // client ports.
    let shares = requests.chunks(requests.len().div_ceil(IDS.len()));
    for (id, share) in IDS.into_iter().zip(shares) {
        let node = lab.node(id);
        let quorum = lab.quorum[at(id)];
        let strangers: [Stranger<'_>; 4] = [
            ("a client without TLS", &Client::connect),
            ("a client that does not log in", &|address| {
                lab.connect_tls(address)
            }),
            ("a client in the middle of its login", &|address| {
                begun(lab.connect_tls(address), SCRAM.name())
            }),
            ("a client whose login has failed", &|address| {
                tried(lab.connect_tls(address), &nobody, false)
            }),
        ];
        let as_node = |address| tried(lab.connect_tls(address), &ours, true);
        let as_bob = |address| logged_in(lab.connect_tls(address), "bob");
        assert_only_members_are_served(node.address(), share, &as_bob, &strangers);
        for (name, frame) in node_requests() {
            assert!(
                !is_answered(as_node(node.address()), &frame),
                "{name} on the client port"
            );
        }

        let strangers: [Stranger<'_>; 4] = [
            ("a node that does not log in", &Client::connect),
            ("a node in the middle of its login", &|address| {
                begun(Client::connect(address), "OTTLA-NODE")
            }),
            ("a node of another cluster", &|address| {
                tried(Client::connect(address), &theirs, false)
            }),
            ("the administrator", &|address| {
                tried(Client::connect(address), &user("admin"), false)
            }),
        ];
        let member = |address| tried(Client::connect(address), &ours, true);
        assert_only_members_are_served(quorum, &node_requests(), &member, &strangers);
        for (name, frame) in &requests {
            assert!(
                !is_answered(Client::connect(quorum), frame),
                "{name} on the quorum's port"
            );
        }
        assert_says(node, &["its cluster.secret.file differs"]);

        for path in [
            "/",
            "/livez",
            "/startupz",
            "/readyz",
            "/metrics",
            "/metrics/partitions",
            "/debug/node.log",
            "/nothing",
        ] {
            assert_eq!(http_get(http_socket(node), path, None).0, 401, "{path}");
        }
    }
}

#[test]
fn a_quorum_with_mutual_tls_serves_only_the_certificates_of_nodes() {
    let jaas = "listener.name.sasl_ssl.plain.sasl.jaas.config=M required username=broker password=p user_broker=p;";
    let settings = [
        "listener.security.protocol.map=CONTROLLER:SSL",
        "super.users=User:CN=node;User:broker",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        jaas,
    ];
    let lab = cluster(&settings);
    let [node, client] = ["node", "client"].map(|name| lab.authority().issue(name));
    let foreign = Authority::new("theirs").issue("node");
    let with = |address, identity| {
        Client::connect_with(address, |socket| lab.authority().encrypt(socket, identity))
    };
    let strangers: [Stranger<'_>; 4] = [
        ("a node without TLS", &Client::connect),
        ("a node without a certificate", &|address| {
            with(address, None)
        }),
        ("a certificate of another authority", &|address| {
            with(address, Some(&foreign))
        }),
        ("a client's certificate", &|address| {
            with(address, Some(&client))
        }),
    ];
    for (process, &address) in IDS.map(|id| lab.node(id)).into_iter().zip(&lab.quorum) {
        assert_only_members_are_served(
            address,
            &node_requests(),
            &|address| with(address, Some(&node)),
            &strangers,
        );
        assert_says(
            process,
            &["\"User:CN=client\" is not a node of this cluster"],
        );
    }
}

#[test]
fn an_operator_on_the_quorums_port_is_subject_to_acls_and_is_never_a_node() {
    let jaas = "listener.name.controller.plain.sasl.jaas.config=M required username=broker password=p user_broker=p;";
    let settings = [
        AUTHORIZER,
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
        "listener.name.controller.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        "sasl.mechanism.controller.protocol=PLAIN",
        "super.users=User:ANONYMOUS;User:broker",
        "allow.everyone.if.no.acl.found=true",
        "audit.log={}/audit",
        jaas,
    ];
    let mut lab = Lab::three().with_keys();
    listen(&mut lab, "PLAINTEXT", &settings);
    until("bob is created", || {
        create_user(&mut lab.connect(1), "bob") == ErrorCode::None
    });
    let grant = |operation: &str| {
        lab.run(
            &format!("acl add --allow bob --cluster --operation {operation}"),
            "",
        )
    };
    let bob = || logged_in(Client::connect(lab.quorum[0]), "bob");
    let controllers = DescribeClusterRequest {
        endpoint_type: 2,
        ..DescribeClusterRequest::default()
    };
    let transfer = TransferQuorumRequest {
        voter_id: 9,
        timeout_ms: 30_000,
    };
    let answers = || {
        let described = bob().call(2, &controllers, |it| (it.error_code, it.brokers.len()));
        (described, bob().call(0, &transfer, |it| it.error_code))
    };

    assert!(log_in(&mut Client::connect(lab.quorum[0]), &user("bob")).is_err());
    assert_says(lab.node(1), &["it needs the Describe permission"]);
    grant("describe");
    let denied = ErrorCode::ClusterAuthorizationFailed;
    assert_eq!(answers(), ((denied, 0), denied));
    grant("all");
    assert_eq!(answers(), ((ErrorCode::None, 3), ErrorCode::VoterNotFound));
    let audit = std::fs::read_to_string(lab.path("audit")).unwrap();
    let words = ["User:bob", "CONTROLLER", "TransferQuorum"];
    let lines = audit
        .lines()
        .filter(|line| words.iter().all(|word| line.contains(word)));
    assert_eq!(lines.count(), 2, "{audit}");

    for (name, frame) in node_requests() {
        assert!(!is_answered(bob(), &frame), "{name} is answered");
    }
    let advertised: Vec<_> = bob().call(0, &ApiVersionsRequest::default(), |it| {
        it.api_keys.iter().map(|api| api.api_key).collect()
    });
    assert!(!advertised.contains(&ApiKey::Fetch.code()));
    for api in ApiKey::ALL.iter().filter(|api| !api.is_own()) {
        let frame = generated_request(*api, api.served().max, &[]);
        assert_eq!(
            is_answered(bob(), &frame),
            advertised.contains(&api.code()),
            "{api}"
        );
    }
}

#[test]
fn an_open_quorum_port_is_no_way_around_the_logins_of_clients() {
    let mut lab = Lab::three().with_keys();
    let settings = [
        "cluster.secret.file={}/secret.txt",
        "cluster.allow.unauthenticated.nodes=true",
    ];
    listen(&mut lab, "SASL_PLAINTEXT", &settings);
    let is_open = |api| {
        is_answered(
            Client::connect(lab.quorum[0]),
            &generated_request(api, 0, &[]),
        )
    };
    assert!(is_open(ApiKey::DescribeQuorum));
    assert!(!is_open(ApiKey::AlterUserScramCredentials));
    assert_says(lab.node(1), &["is not served anonymously"]);
}

#[test]
fn connections_that_never_finish_their_handshake_displace_only_each_other() {
    // With so little memory, 256 connections may be in their handshake.
    let lab = secured(
        "SASL_SSL",
        &["queued.max.request.bytes=1000000", "num.network.threads=1"],
    );
    let node = lab.node(1);
    let mut early = logged_in(lab.connect_tls(node.address()), "admin");
    let mut oldest = Client::connect(node.address());
    oldest.send(&[0x16, 3, 1]);
    let waiting: Vec<_> = (0..300)
        .map(|_| TcpStream::connect(node.address()).unwrap())
        .collect();
    assert!(oldest.is_closed_by_the_node());
    assert_says(node, &["too many connections have not finished"]);
    assert!(
        is_served(&mut early)
            && is_served(&mut logged_in(lab.connect_tls(node.address()), "admin"))
    );
    drop(waiting);
}
