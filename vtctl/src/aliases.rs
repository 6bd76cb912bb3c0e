//! Former names of commands. They keep working, and neither the help nor the completions show them.

use std::ffi::OsString;

/// The first words of a command line in an earlier release, and what they are now.
const RENAMED: &[(&str, &str)] = &[
    ("erase again", "erase reapply"),
    ("join", "cancel-drain"),
    ("repair accept-loss", "discard-lost-spans"),
    ("repair bucket", "bucket discard"),
    ("repair majority", "unsafe-force-recovery"),
    ("retention", "downsampling"),
    ("settings bin=empty", "discard-trash"),
];

/// Replaces a former name in the words of a command line, which are its arguments without the flags.
pub(crate) fn replace_former_name(words: &mut Vec<OsString>) {
    let start = usize::from(words.first().is_some_and(|word| word == "help"));
    for (former, current) in RENAMED {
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
    use crate::commands::tests::typed;

    #[test]
    fn former_names_mean_the_same_and_are_hidden() {
        let parsed = |line: String| format!("{:?}", typed(&line));
        let help = |line: String| typed(&line).unwrap_err().to_string();
        for (former, current) in RENAMED {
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
