//! Which cluster a command addresses: profiles, `--command-config`, variables and flags.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::secured::{ADMIN, rows, secured};
use crate::lab::run::{Done, command, finish};
use crate::lab::secured::PASSWORD;
use crate::lab::{Lab, free_address};

impl Lab {
    /// A command of a user whose profiles are in the lab's directory.
    pub(super) fn at_home(&self, line: &str) -> Command {
        let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
        command
            .env_remove("OTTLA_PROFILE")
            .env("XDG_CONFIG_HOME", self.path("config"))
            .current_dir(self.path(""));
        command
    }

    fn home_with(&self, line: &str, variables: &[(&str, &str)], input: &str) -> Done {
        let mut command = self.at_home(line);
        command.envs(variables.iter().copied());
        finish(command.spawn().unwrap(), input.as_bytes())
    }

    fn home(&self, line: &str) -> Done {
        self.home_with(line, &[], "")
    }
}

/// Two clusters, each with a topic of its own name, and their addresses.
fn dev_and_prod() -> [(Lab, String); 2] {
    ["dev", "prod"].map(|name| {
        let lab = Lab::start();
        lab.run(&format!("topic create {name}"), "");
        let address = lab.address(1).to_string();
        (lab, address)
    })
}

#[track_caller]
fn assert_reaches(done: &Done, cluster: &str) {
    let topics = rows(&done.succeeded());
    assert!(topics[0].starts_with(cluster), "{topics:?}");
}

#[test]
fn a_flag_goes_before_a_variable_and_both_before_the_current_profile() {
    let [(lab, dev), (_other, prod)] = dev_and_prod();
    lab.home(&format!("profile create dev -b {dev}"))
        .succeeded();
    lab.home(&format!("-b {prod} profile create prod -d live"))
        .succeeded();
    assert_eq!(
        rows(&lab.home("profile list").succeeded()),
        [format!("dev - {dev} - -"), format!("prod * {prod} - live")]
    );
    assert_reaches(&lab.home("topic list"), "prod");
    assert_reaches(&lab.home("--profile dev topic list"), "dev");
    assert_reaches(&lab.home(&format!("-b {dev} topic list")), "dev");
    for variable in [("OTTLA_PROFILE", "dev"), ("OTTLA_BOOTSTRAP", &dev)] {
        assert_reaches(&lab.home_with("topic list", &[variable], ""), "dev");
        let variables = [variable, ("OTTLA_TLS", "true")];
        let done = lab.home_with("topic list --profile prod", &variables, "");
        assert_reaches(&done, "prod");
        let said = lab.home_with("profile use prod", &[variable], "").stderr();
        assert!(said.contains(&format!("unset {}", variable.0)), "{said}");
    }
    let line = format!("topic delete none --if-exists --yes -b {dev}");
    let said = lab
        .home_with(&line, &[("OTTLA_PROFILE", "prod")], "")
        .stderr();
    assert!(said.contains("not the profile prod"), "{said}");
    lab.home("profile use dev").succeeded();
    assert_eq!(lab.home("profile current").succeeded(), "dev\n");
    lab.home(&format!("profile set brokers={prod}")).succeeded();
    assert_reaches(&lab.home("topic list"), "prod");
    let editor = format!("sed -i s/{prod}/{dev}/");
    lab.home_with("profile edit", &[("VISUAL", &editor)], "")
        .succeeded();
    assert_reaches(&lab.home("topic list"), "dev");
    lab.home("profile delete dev").succeeded();
    lab.home("profile current")
        .assert_failed(&["no profile is in use"]);
}

#[test]
fn the_profile_is_named_before_anything_destructive() {
    let lab = Lab::start();
    let address = lab.address(1);
    lab.home(&format!("profile create prod -b {address}"))
        .succeeded();
    for change in ["create other", "set user=nobody", "clear", "delete prod"] {
        lab.home(&format!("profile {change} --dry-run")).succeeded();
    }
    assert_eq!(lab.home("topic create t").stderr(), "");
    let notice = format!("using profile prod ({address})\n");
    for line in [
        "topic delete t",
        "topic alter t -p 2",
        "topic delete t --yes",
    ] {
        let said = lab.home(line).stderr();
        assert!(said.starts_with(&notice), "{line}: {said}");
    }
    lab.home("topic describe t").assert_failed(&[&notice]);
    let said = lab.home(&format!("topic delete t -b {address}")).stderr();
    assert!(said.contains("not the current profile prod"), "{said}");
}

#[test]
fn a_profile_that_cannot_be_used_stops_the_command() {
    let lab = Lab::alone();
    let gone = free_address();
    lab.home(&format!("profile create p -b {gone}")).succeeded();
    lab.home("profile create p")
        .assert_failed(&["already exists"]);
    lab.home("profile create ../p")
        .assert_failed(&["not a valid profile name"]);
    lab.home("profile set tls=perhaps")
        .assert_failed(&["true or false"]);
    lab.home("profile use q").assert_failed(&["no profile q"]);
    // Without a terminal and --yes, this command would not connect anywhere.
    let line = "topic delete t";
    let file = "config/ottla/profiles/p.conf";
    lab.write(file, "");
    lab.home(line).assert_failed(&["names no brokers"]);
    lab.write(file, "\nbootstrp = a:1\n");
    lab.home(line)
        .assert_failed(&["p.conf: line 2", "unknown key"]);
    fs::remove_file(lab.path(file)).unwrap();
    lab.home(line).assert_failed(&["no profile p"]);
}

#[test]
fn a_saved_password_is_private_and_stays_with_its_cluster_and_user() {
    let lab = secured(&[]);
    let plain = Lab::start();
    let address = lab.address(1);
    let create =
        format!("profile create p -b {address} --tls-ca ca.pem --user admin --save-password");
    lab.home_with(&create, &[], &format!("{PASSWORD}\r\n"))
        .succeeded();
    let mut elsewhere = lab.at_home("user list");
    finish(elsewhere.current_dir("/").spawn().unwrap(), b"").succeeded();
    for line in ["profile print", "profile list --json"] {
        let shown = lab.home(line).succeeded();
        assert!(
            shown.contains("p.password") && !shown.contains(PASSWORD),
            "{shown}"
        );
    }
    let refused = lab.home("profile set password=hunter2");
    refused.assert_failed(&["--save-password"]);
    assert!(!refused.stderr().contains("hunter2"));
    lab.home("user list --user bob")
        .assert_failed(&["bob needs a password"]);
    lab.home(&format!("topic list -b {}", plain.address(1)))
        .succeeded();

    let saved = lab.path("config/ottla/profiles/p.password");
    assert_eq!(
        fs::metadata(&saved).unwrap().permissions().mode() & 0o777,
        0o600
    );
    fs::set_permissions(&saved, fs::Permissions::from_mode(0o644)).unwrap();
    lab.home("user list").assert_failed(&["chmod 600"]);
    lab.home(&format!("{ADMIN} user list")).succeeded();
    lab.home("profile delete p").succeeded();
    assert!(!saved.exists());
}

/// `bootstrap.servers` was ignored, so `topic delete` went to another cluster than the file named.
#[test]
fn a_properties_file_names_the_cluster_unless_a_flag_or_variable_does() {
    let [(lab, dev), (_other, prod)] = dev_and_prod();
    lab.home(&format!("profile create dev -b {dev}"))
        .succeeded();
    let text = format!("bootstrap.servers = PLAINTEXT://{prod}, \r\n");
    lab.write("client.properties", &text);
    let line = "topic list --command-config client.properties";
    assert_reaches(&lab.home(line), "prod");
    assert_eq!(lab.home(&format!("{line} -b {prod}")).stderr(), "");
    let overridden = lab.home_with(line, &[("OTTLA_BOOTSTRAP", &dev)], "");
    assert_reaches(&overridden, "dev");
    let said = overridden.stderr();
    assert!(
        said.contains("OTTLA_BOOTSTRAP") && said.contains(&prod),
        "{said}"
    );
    let piped = lab.home_with("topic list --command-config /dev/stdin", &[], &text);
    assert_reaches(&piped, "prod");

    lab.write(
        "client.properties",
        "bootstrap.servers=${env:BROKERS}\nconfig.providers=env\n\
         config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    );
    assert_reaches(&lab.home_with(line, &[("BROKERS", &prod)], ""), "prod");
    lab.home(line)
        .assert_failed(&["client.properties", "BROKERS"]);
    assert_reaches(&lab.home(&format!("{line} -b {dev}")), "dev");
}
