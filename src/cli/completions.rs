//! `ottla completions SHELL`: a completion script on the standard output.
//!
//! Clap generates the part for commands and flags. The scripts for bash, zsh and fish first ask
//! [`names`] whether a name belongs at the cursor. They treat its answer as data, because whoever
//! joins a group chooses the group's name.

pub(super) mod names;

use std::io::Write;

use anyhow::Result;
use clap::Args as _;
use clap_complete::Shell;

use ottla_cli_base::Connect;
use ottla_cli_base::output::{Stdout, classify};

/// The start of the function that clap generates for bash and zsh.
const GENERATED: &str = "_ottla() {";

/// Bash splits `COMP_WORDS` at the colon of an address, so the line is split again.
const BASH: &str = r#"_ottla() {
    local line=${COMP_LINE:0:COMP_POINT} words names name typed=
    read -ra words <<< "$line"
    if [[ $line != *[[:space:]] ]]; then
        typed=${words[${#words[@]}-1]}
        words=("${words[@]:0:${#words[@]}-1}")
    fi
    if [[ $typed != -* ]] && names=$("${1/#\~/$HOME}" __names "${words[@]:1}" 2>/dev/null); then
        COMPREPLY=()
        compopt +o default +o bashdefault 2>/dev/null
        while IFS= read -r name; do
            [[ -n $name ]] || continue
            printf -v name %q "$name"
            [[ $name == "$typed"* ]] && COMPREPLY+=("${name#"${typed%"$2"}"}")
        done <<< "$names"
        return 0
    fi
    _ottla_commands_and_flags "$@"
}

_ottla_commands_and_flags() {"#;

const ZSH: &str = r#"_ottla() {
    local names
    if [[ $PREFIX != -* ]] && names=$(${~words[1]} __names "${(@Q)words[2,CURRENT-1]}" 2>/dev/null); then
        compadd -- ${(f)names}
        return
    fi
    _ottla_commands_and_flags "$@"
}

_ottla_commands_and_flags() {"#;

const FISH: &str = r"
function __fish_ottla_wants_name
    string match -q -- '-*' (commandline -ct); and return 1
    set -l words (commandline -opc)
    set -g __fish_ottla_names (command $words[1] __names $words[2..] 2>/dev/null)
end

complete -c ottla -f -n __fish_ottla_wants_name -a '$__fish_ottla_names'
";

/// Fish completes the value of a flag only from the rules that name the flag.
const FISH_FLAGS: [&str; 3] = ["-s t -l topic", "-s g -l group", "-l profile"];

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// The shell to generate the script for
    shell: Shell,
}

pub(super) fn run(options: &Options) -> Result<()> {
    // Generate the script into memory first, because the generator panics if its writer fails.
    let mut script = Vec::new();
    // The connection flags may also come before the noun.
    let mut root = Connect::augment_args(super::definition());
    clap_complete::generate(options.shell, &mut root, "ottla", &mut script);
    let script = String::from_utf8(script)?;
    let script = match options.shell {
        Shell::Bash => script.replacen(GENERATED, BASH, 1),
        Shell::Zsh => script.replacen(GENERATED, ZSH, 1),
        Shell::Fish => {
            let rules = FISH_FLAGS.map(|flag| {
                format!("complete -c ottla {flag} -x -n __fish_ottla_wants_name -a '$__fish_ottla_names'\n")
            });
            script + FISH + &rules.concat()
        }
        _ => script,
    };
    let mut out = Stdout::lock();
    out.write_all(script.as_bytes())
        .and_then(|()| out.flush())
        .map_err(classify)
}
