//! Commands without a cluster, and clusters that can't be reached.

use std::process::Command;

use crate::program::run;
use crate::support::node::free_address;
use crate::support::process::program;

#[test]
fn an_unreachable_cluster_is_explained() {
    let (one, other) = (free_address(), free_address());
    let error = run(&mut program(&["topics", "list", "--bootstrap", &one]), "").error();
    assert!(error.contains(&one) && error.contains("connection refused"), "{error}");
    let both = format!("{one},{other}");
    let error = run(program(&["topics", "list"]).env("HELIX_BOOTSTRAP", &both), "").error();
    assert!(error.contains(&one) && error.contains(&other), "{error}");
}

#[test]
fn the_doctor_finds_what_is_wrong() {
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let (kafka, http) = (free_address(), free_address());
    let arguments = [
        "doctor",
        "--json",
        "--data-dir",
        data.to_str().unwrap(),
        "--listen",
        &kafka,
        "--http-listen",
        &http,
    ];
    let healthy = run(&mut program(&arguments), "");
    let findings: serde_json::Value = serde_json::from_str(&healthy.out).unwrap();
    let result = |findings: &serde_json::Value, check: &str| {
        let all = findings.as_array().unwrap().iter();
        let mut found = all.filter(|finding| finding["check"] == check);
        found.next().unwrap()["result"].as_str().unwrap().to_owned()
    };
    assert_eq!(result(&findings, "data directory"), "ok");
    assert_eq!(result(&findings, "ports"), "ok");
    assert!(!data.exists(), "the doctor changes nothing");

    std::fs::write(&data, "").unwrap();
    let _listener = std::net::TcpListener::bind(&kafka).unwrap();
    let ill = run(&mut program(&arguments), "");
    let findings: serde_json::Value = serde_json::from_str(&ill.out).unwrap();
    assert_eq!(result(&findings, "data directory"), "problem");
    assert_eq!(result(&findings, "ports"), "problem");
    assert!(!ill.succeeded);
}

#[test]
fn shells_and_readers_get_their_pages() {
    for shell in ["bash", "zsh", "fish"] {
        let script = run(&mut program(&["completions", shell]), "").ok();
        assert!(script.contains("reset-offsets"), "{shell}");
    }
    let folder = tempfile::tempdir().unwrap();
    run(&mut program(&["man", folder.path().to_str().unwrap()]), "").ok();
    for page in ["helix-server.1", "helix-server-topics-create.1", "helix-server-acls-missing.1"] {
        assert!(folder.path().join(page).exists(), "{page}");
    }
}

#[test]
fn bash_completes_every_word_under_both_names() {
    const PRESS_TAB: &str = r#"
        source /dev/stdin
        COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
        [[ $(complete -p "$1") =~ -F\ ([^ ]+) ]] && "${BASH_REMATCH[1]}" "$1" "${@: -1}" "${@: -2:1}"
        echo "${COMPREPLY[@]}""#;
    let script = run(&mut program(&["completions", "bash"]), "").ok();
    for (line, word) in
        [("helix-server groups reset-offsets --exe", "--execute"), ("helix topics cre", "create")]
    {
        let offered =
            run(Command::new("bash").args(["-c", PRESS_TAB, "bash"]).args(line.split(' ')), &script);
        assert_eq!(offered.ok().trim(), word);
    }
}

#[test]
fn a_password_is_no_setting_of_a_server() {
    let checked = run(program(&["check"]).env("HELIX_PASSWORD", "secret").env("HELIX_BOOTSTRAP", "a:1"), "");
    assert!(!checked.ok().contains("unknown setting"));
}

/// As after an installation: both programs are in one folder.
#[test]
fn the_load_generator_is_a_command_too() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let server = folder.path().join("helix-server");
    std::fs::hard_link(env!("CARGO_BIN_EXE_helix-server"), &server).unwrap();
    let workload = |path: &str| {
        let mut command = Command::new(&server);
        run(command.args(["workload", "verify", "--help"]).env("PATH", path), "")
    };
    let error = workload("").error();
    assert!(error.contains("cargo install"), "{error}");
    std::os::unix::fs::symlink("/bin/echo", folder.path().join("helix-workload")).unwrap();
    assert_eq!(workload("").ok(), "verify --help\n");
}
