//! Numbers that a double cannot hold.

use serde_json::json;

use super::{fails, json_schema};
use ottla_schema::Message::First;

/// Numbers of 16 and 17 digits used to be rounded in silence.
#[test]
fn a_decoded_number_is_the_stored_one() {
    let schema = json_schema(&json!(true));
    let decode = |text: &str| schema.decode(&First, text.as_bytes());
    for stored in [
        "90071992547409.93",
        "999999999999999.99",
        "-0.10000000000000001",
        "9007199254740993.0",
        "18446744073709551616",
        "100000000000000000001",
        "1e-400",
        "1E+400",
        "4.9e-324",
    ] {
        let record = format!(r#"{{"a\"1e999":["\\", {stored}]}}"#);
        assert_eq!(
            decode(&record).unwrap(),
            json!({"a\"1e999": ["\\", stored]})
        );
    }
    for (stored, shown) in [
        ("90071992547409.94", json!(90_071_992_547_409.94)),
        ("0.30000000000000004", json!(0.1 + 0.2)),
        ("12.500000000000000000", json!(12.5)),
        ("1E+2", json!(100.0)),
        ("0e999", json!(0.0)),
        ("18446744073709551615", json!(u64::MAX)),
    ] {
        assert_eq!(decode(stored).unwrap(), shown);
    }
    for invalid in ["{1e400 :1}", "01e400", "1.e400", "1e400e1", "\"1e400\\"] {
        fails(decode(invalid), "invalid JSON");
    }
}
