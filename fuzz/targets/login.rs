//! The messages of a SASL login: no bytes panic, and none prove a password that the sender does not
//! have.
//!
//! The input is a client's first message and its final one, divided by a line end. Each is also
//! tried behind a valid beginning.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_metadata::credential::ScramHash;
use ottla_security::messages::{Bearer, Plain};
use ottla_security::scram::{Client, ClientFirst, SaltedPassword};

fuzz_target!(|input: &[u8]| {
    if let Some(plain) = Plain::parse(input) {
        assert_eq!(plain.encode(), input);
    }
    for message in [input.to_vec(), [b"n,,\x01auth=Bearer ", input].concat()] {
        Bearer::parse(&message);
    }
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    let first = lines.next().unwrap();
    let last = lines.next().unwrap_or_default();
    let hash = ScramHash::ALL[input.len() % 2];
    let salted = || SaltedPassword::from_bytes(hash, vec![7; 32]);
    for first in [first.to_vec(), [b"n,,n=u,r=c", first].concat()] {
        let Ok(first) = ClientFirst::parse(&first) else {
            continue;
        };
        let (_, server) = first.challenge(hash, salted().credential(b"salt", 4_096), "s");
        for last in [last.to_vec(), [b"c=biws,r=cs,p=", last].concat()] {
            assert!(server.verify(&last).is_err());
        }
    }
    let (client, _) = Client::begin("u", "c".to_owned());
    for challenge in [first.to_vec(), [b"r=cs,s=AAAA,i=", first].concat()] {
        if let Ok((_, expected)) = client.prove(&challenge, |_, _| salted()) {
            assert!(expected.check(last).is_err());
        }
    }
});
