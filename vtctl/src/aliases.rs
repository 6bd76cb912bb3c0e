//! Former names of commands. They still work, but are hidden from the help and from shell completions.

use std::ffi::OsString;

/// Pairs of the leading words of a command in an earlier release and their current form.
const RENAMED_COMMANDS: &[(&str, &str)] = &[
    ("erase again", "erase reapply"),
    ("join", "cancel-drain"),
    ("repair accept-loss", "discard-lost-spans"),
    ("repair bucket", "bucket discard"),
    ("repair majority", "unsafe-force-recovery"),
    ("retention", "downsampling"),
    ("settings bin=empty", "discard-trash"),
];

/// Replaces a former command name in `words`, the positional arguments of the command line.
pub(crate) fn replace_former_name(words: &mut Vec<OsString>) {
    let start = usize::from(words.first().is_some_and(|word| word == "help"));
    for (former, current) in RENAMED_COMMANDS {
        let range = start..start + former.split(' ').count();
        if words
            .get(range.clone())
            .is_some_and(|given| given.iter().eq(former.split(' ')))
        {
            words.splice(range, current.split(' ').map(OsString::from));
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::parse_line;

    #[test]
    fn former_names_are_equivalent_and_hidden() {
        let parsed = |line: String| format!("{:?}", parse_line(&line));
        let help = |line: String| parse_line(&line).unwrap_err().to_string();
        for (former, current) in RENAMED_COMMANDS {
            assert_eq!(
                parsed(format!("--addr a:1 {former} --yes")),
                parsed(format!("--addr a:1 {current} --yes"))
            );
            let current_help = help(format!("{current} --help"));
            assert!(
                current_help.contains(&format!("Usage: vtctl {current}")),
                "{current_help}"
            );
            assert_eq!(help(format!("{former} --help")), current_help);
            assert_eq!(help(format!("help {former}")), help(format!("help {current}")));
            let overview = help("--help".to_owned());
            assert!(!overview.contains(&format!("\n  {former} ")), "{former}");
        }
    }
}
