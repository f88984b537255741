"""A copy of the sources in which every rule can be switched off.

The product's own sources know nothing of it. `tests/planted/rules` says of each rule which code keeps it, and what would stand there
without it; the copy has both, and a process lacks the rules that the environment variable WITHOUT_RULE names, with commas between.
"""

from __future__ import annotations

import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tomllib
from dataclasses import dataclass

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
RULES = ROOT / "tests/planted/rules"
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
TREE = TARGET / "planted/tree"
BUILD = TARGET / "planted/build"
VARIABLE = "WITHOUT_RULE"
# Names the rule whose probes count.
PROBED = "PROBED_RULE"

# The crates that get a module with the switches. All others use that of ottla-storage.
WITH_SWITCHES = ("raft/src", "storage/src", "src/schema", "src/balance")
SWITCH = """//! Which rules this process lacks.

const RULES: &[&str] = &[{rules}];

pub fn is_without(rule: &str) -> bool {{
    static LACKING: std::sync::OnceLock<Vec<String>> = std::sync::OnceLock::new();
    let lacking = LACKING.get_or_init(|| {{
        let named = std::env::var("{variable}").unwrap_or_default();
        let named: Vec<_> = named.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
        for name in &named {{
            assert!(RULES.contains(&name.as_str()), "{variable}: no rule is called {{name}}");
        }}
        named
    }});
    lacking.iter().any(|name| name == rule)
}}

pub fn is_probed(rule: &str) -> bool {{
    static PROBED: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    PROBED.get_or_init(|| std::env::var("{probed}").unwrap_or_default()) == rule
}}

/// A rule was missed here: says so for the first time, the tenth, the hundredth...
pub fn missed(rule: &str) {{
    static COUNTS: std::sync::Mutex<std::collections::BTreeMap<String, u64>> = std::sync::Mutex::new(std::collections::BTreeMap::new());
    let mut counts = COUNTS.lock().unwrap();
    let count = counts.entry(rule.to_owned()).or_default();
    *count += 1;
    if 10_u64.pow(count.ilog10()) == *count {{
        eprintln!("{missed} {{rule}} {{count}}");
    }}
}}
"""
# How a node's line begins that names a missing rule and says how often it made a difference so far.
MISSED = "without rule"


@dataclass(frozen=True)
class Edit:
    """Where a rule is kept, and what would stand there without it."""

    file: str
    keeps: str
    breaks: str
    # Text that stands before it: `keeps` alone may be found in several places.
    within: str = ""


@dataclass(frozen=True)
class Probe:
    """Counts something that must happen before a missing rule does harm. If the harness finds nothing, the counts say why."""

    # What is counted, in the plural. A node logs it each time.
    counts: str
    file: str
    # The statement in front of which `when`, a condition in Rust, is tested.
    before: str
    when: str


@dataclass(frozen=True)
class Rule:
    name: str
    # The file of tests/planted/rules that it stands in.
    kind: str
    # `package:target test`
    test: str
    edits: tuple[Edit, ...]
    # Why a cluster under faults can't show that it is missing.
    beyond: str = ""
    # Rules that keep the promise without it: a cluster shows that it is missing only if they are, too.
    backed_by: tuple[str, ...] = ()
    probes: tuple[Probe, ...] = ()


def rules() -> list[Rule]:
    found = []
    for path in sorted(RULES.glob("*.toml")):
        for name, row in tomllib.loads(path.read_text()).items():
            test, beyond, backed_by = row.pop("test"), row.pop("beyond", ""), tuple(row.pop("backed_by", ()))
            probes = tuple(Probe(**probe) for probe in row.pop("probes", ()))
            edits = tuple(Edit(**edit) for edit in row.pop("edits", None) or [row])
            found.append(Rule(name, path.stem, test, edits, beyond, backed_by, probes))
    return found


def text_pattern(text: str) -> str:
    """The same text however it is wrapped."""
    return r"\s+".join(re.escape(word) for word in text.split())


def place(source: str, edit: Edit) -> tuple[int, int]:
    begin = 0
    if edit.within:
        found = list(re.finditer(text_pattern(edit.within), source))
        if len(found) != 1:
            sys.exit(f"{edit.file}: {len(found)} places instead of one have: {edit.within}")
        begin = found[0].end()
    found = list(re.compile(text_pattern(edit.keeps)).finditer(source, begin))
    if not found or (not edit.within and len(found) > 1):
        sys.exit(f"{edit.file}: {len(found)} places instead of one have: {edit.keeps}")
    return found[0].span()


def makes_a_difference(kept: str, breaks: str) -> str:
    """A condition in Rust: whether a process without the rule does something else here. Where that can't be asked, it does."""
    literals = ("true", "false")
    if kept in literals:
        # A setting is read at every start, whether or not it matters later.
        return "false"
    if breaks in literals and "mut" not in kept:
        return f"({kept}) != {breaks}"
    return "true"


def switch_of(file: str) -> str:
    return "crate::planted" if file.startswith(WITH_SWITCHES) else "ottla_storage::planted"


def probed(source: str, rule: str, probe: Probe) -> str:
    begin, _ = place(source, Edit(probe.file, probe.before, ""))
    counting = f'if {switch_of(probe.file)}::is_probed("{rule}") && ({probe.when}) {{ eprintln!("probe: {probe.counts}"); }}'
    return f"{source[:begin]}{counting} {source[begin:]}"


def planted(file: str, source: str, edits: list[tuple[str, Edit]]) -> str:
    """A source file with a switch at each of its rules."""
    switch = switch_of(file)
    places = sorted((*place(source, edit), name, edit) for name, edit in edits)
    for (_, end, _, first), (begin, _, _, second) in zip(places, places[1:]):
        if begin < end:
            sys.exit(f"{file}: two rules share one place: {first.keeps} and {second.keeps}")
    for begin, end, name, edit in reversed(places):
        kept = source[begin:end]
        missed = f'if {makes_a_difference(kept, edit.breaks)} {{ {switch}::missed("{name}"); }}'
        source = f'{source[:begin]}(if {switch}::is_without("{name}") {{ {missed} {edit.breaks} }} else {{ {kept} }}){source[end:]}'
    # A switch reads the environment, which a constant function cannot do.
    return re.sub(r"(?s)const (fn (?:(?!\bfn ).)*?::is_without\()", r"\1", source)


def contents() -> dict[str, bytes]:
    """All files of the copy."""
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z"], cwd=ROOT, stdout=subprocess.PIPE, check=True
    )
    # Of the directory tests, cargo needs only the members of the workspace.
    names = [name for name in listed.stdout.decode().split("\0") if name and not re.match(r"tests/(?!tidy/|launch/)", name)]
    files = {name: (ROOT / name).read_bytes() for name in names if (ROOT / name).is_file()}
    by_file: dict[str, list[tuple[str, Edit]]] = {}
    for rule in rules():
        for edit in rule.edits:
            by_file.setdefault(edit.file, []).append((rule.name, edit))
    for file, edits in by_file.items():
        files[file] = planted(file, files[file].decode(), edits).encode()
    for rule in rules():
        for probe in rule.probes:
            files[probe.file] = probed(files[probe.file].decode(), rule.name, probe).encode()
    listed_rules = ", ".join(f'"{rule.name}"' for rule in rules())
    for crate in WITH_SWITCHES:
        files[f"{crate}/planted.rs"] = SWITCH.format(rules=listed_rules, variable=VARIABLE, probed=PROBED, missed=MISSED).encode()
        files[f"{crate}/lib.rs"] += b"\n#[allow(missing_docs)]\npub mod planted;\n"
    for root in [name for name in files if re.fullmatch(r"(src/\w+|raft/src|storage/src)/lib\.rs", name)]:
        # A switch has more brackets than a person would write.
        files[root] = b"#![allow(warnings)]\n" + files[root]
    manifest = files["Cargo.toml"].decode()
    files["Cargo.toml"] = re.sub(r'(?m)^(version = "[^"]+)"', r'\1+planted"', manifest, count=1).encode()
    return files


def digest() -> str:
    """Changes with the sources and the rules."""
    files = contents()
    sources = sorted(name for name in files if name.endswith((".rs", ".toml", ".lock")))
    return hashlib.sha256(b"".join(name.encode() + files[name] for name in sources)).hexdigest()[:16]


def make() -> pathlib.Path:
    """Brings the copy up to date. What did not change keeps its time, so that it is not compiled again."""
    files = contents()
    for path in [path for path in TREE.rglob("*") if path.is_file()]:
        if str(path.relative_to(TREE)) not in files:
            path.unlink()
    for name, content in files.items():
        path = TREE / name
        if not path.is_file() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
    return TREE


def take_over(source: str, target: str) -> None:
    """Libraries are replaced and never written into, so links to them will do. Cargo rewrites its other files in place."""
    (os.link if source.endswith((".rlib", ".rmeta", ".so")) else shutil.copy2)(source, target)


def cargo(*arguments: str, profile: str = "debug") -> bytes:
    """What cargo prints in the copy. Other crates are taken over from what is built already in that profile's directory."""
    make()
    ready, own = TARGET / profile, BUILD / profile
    if ready.is_dir() and not own.is_dir():
        shutil.copytree(ready / "build", own / "build", copy_function=take_over, symlinks=True, ignore=shutil.ignore_patterns("*ottla*"))
    environment = {**os.environ, "CARGO_TARGET_DIR": str(BUILD)}
    # Unoptimised, the simulators are so slow that a busy machine makes them look hung.
    optimised = "--config=profile.dev.package.ottla-jepsen.opt-level=1"
    ended = subprocess.run(["cargo", optimised, *arguments], cwd=TREE, env=environment, stdout=subprocess.PIPE)
    if ended.returncode != 0:
        sys.exit("the copy with switched-off rules can't be built: see tests/planted/rules")
    return ended.stdout
