//! The example of RFC 7677, and what each side must refuse.

use super::*;

const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

fn salted(hash: ScramHash, password: &str) -> SaltedPassword {
    SaltedPassword::derive(hash, password.as_bytes(), &decode(SALT).unwrap(), 4_096)
}

/// A server that knows "pencil", and the final message of a client with `password`.
fn exchange(
    hash: ScramHash,
    password: &str,
    server_nonce: &str,
) -> (Server, Vec<u8>, ExpectedSignature) {
    let credential = salted(hash, "pencil").credential(&decode(SALT).unwrap(), 4_096);
    let (client, first) = Client::begin("user", CLIENT_NONCE.to_owned());
    let (challenge, server) =
        ClientFirst::parse(&first)
            .unwrap()
            .challenge(hash, credential, server_nonce);
    let (proof, expected) = client
        .prove(&challenge, |_, _| salted(hash, password))
        .unwrap();
    (server, proof, expected)
}

#[test]
fn both_sides_say_what_the_rfc_says() {
    let (server, proof, expected) = exchange(ScramHash::Sha256, "pencil", SERVER_NONCE);
    assert!(proof.ends_with(b",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
    let signature = server.verify(&proof).unwrap();
    assert_eq!(signature, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert_eq!(expected.check(&signature), Ok(()));
    assert_eq!(expected.check(b"v="), Err(ScramError::Signature));
}

#[test]
fn a_wrong_password_and_a_replayed_proof_are_refused() {
    for hash in ScramHash::ALL {
        let (server, wrong, _) = exchange(hash, "pen", "one");
        assert_eq!(server.verify(&wrong), Err(ScramError::Proof));
        let (_, overheard, _) = exchange(hash, "pencil", "another");
        assert_eq!(server.verify(&overheard), Err(ScramError::Nonce));
        let empty = format!("c=biws,r={CLIENT_NONCE}one,p=");
        assert_eq!(server.verify(empty.as_bytes()), Err(ScramError::Proof));
        assert!(is_password(hash, &server.credential, b"pencil"));
        assert!(!is_password(hash, &server.credential, b"pencil "));
    }
}

#[test]
fn names_are_escaped_and_nobody_acts_as_another() {
    let (_, first) = Client::begin("a,b=2C", "n".to_owned());
    assert_eq!(ClientFirst::parse(&first).unwrap().user, "a,b=2C");
    let refusal = |message: &str| ClientFirst::parse(message.as_bytes()).err();
    assert_eq!(refusal("n,a=bob,n=bob,r=x"), None);
    assert_eq!(refusal("n,a=root,n=bob,r=x"), Some(ScramError::OtherUser));
    assert_eq!(
        refusal("n,,n=bob,r=x,tokenauth=true"),
        Some(ScramError::DelegationToken)
    );
    assert_eq!(
        refusal("p=tls-unique,,n=bob,r=x"),
        Some(ScramError::Malformed)
    );
}

#[test]
fn a_client_does_not_hash_for_ever_or_weakly() {
    let (client, _) = Client::begin("user", "n".to_owned());
    for iterations in [1, 1_000_000_000] {
        let challenge = format!("r=nm,s={SALT},i={iterations}");
        let proven = client.prove(challenge.as_bytes(), |_, _| unreachable!());
        assert_eq!(proven.err(), Some(ScramError::Iterations(iterations)));
    }
}
