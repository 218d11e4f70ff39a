//! Groups the commands in the top-level help. clap has only one heading for all subcommands.

use clap::Command;

/// The headings and their commands, in the order of the help.
pub(super) const HEADINGS: &[(&str, &[&str])] = &[
    ("Topics and applications", &["topics", "produce", "consume", "groups", "transactions", "schemas"]),
    ("Cluster administration", &["cluster", "node", "configs"]),
    ("Security", &["users", "user", "acls", "quotas"]),
    ("Migration and recovery", &["mirror", "backup", "tier", "recover", "export"]),
    ("Diagnostics", &["check", "doctor", "report", "wal", "workload"]),
    ("Help and shell setup", &["completions", "man", "help"]),
];

/// The description of `help`, which clap adds only when it parses.
const ABOUT_HELP: &str = "Print this message or the help of the given subcommand(s)";

/// Sets a help template that lists the commands under [`HEADINGS`]. Subcommands don't inherit it.
pub(super) fn with_headings(command: Command) -> Command {
    let header = *command.get_styles().get_header();
    let literal = *command.get_styles().get_literal();
    let width = command.get_subcommands().map(|sub| sub.get_name().len()).max().unwrap_or(0);
    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for &(heading, names) in HEADINGS {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        for &name in names {
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let about = about.map_or_else(|| ABOUT_HELP.to_owned(), ToString::to_string);
            lines.push(format!("  {literal}{name:width$}{literal:#}  {about}"));
        }
    }
    lines.push(format!("\n{header}Server options:{header:#}\n{{options}}{{after-help}}"));
    command.help_template(lines.join("\n"))
}
