//! The human-readable form of the copies that an erasure does not reach, with the commands that finish it.

use super::responses::pluralize;
use crate::escaped_output::{escape_line, write_warning};
use common_server::api::erasure::{ArchiveMatches, ErasureCounts, MemberMatches, UncoveredCopies};
use std::io::{self, Write};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberCommands {
    Shown,
    /// The local erasure must come first. A member may have the only span through which the filter finds a trace.
    Withheld,
}

pub(super) fn write_uncovered(
    out: &mut impl Write,
    uncovered: &UncoveredCopies,
    counts: &ErasureCounts,
    commands: MemberCommands,
) -> io::Result<()> {
    let noun = if counts.what == "traces" {
        "matching trace"
    } else {
        "matching span"
    };
    for warning in &uncovered.search_warnings {
        write_warning(out, warning)?;
    }
    if let Some(archive) = &uncovered.archive {
        write_archive(out, archive, noun, commands)?;
    }
    for member in &uncovered.members {
        write_member(out, member, noun, commands)?;
    }
    if !uncovered.uncovered_members.is_empty() {
        let members = uncovered.uncovered_members.join(", ");
        writeln!(
            out,
            "This erasure does not change these federation members: {members}. If you erase by filter, end with a \
             dry run of that filter in each of them, which also searches its trash, its archive and its own members. \
             If that finds further traces, also erase them here, with --trace."
        )?;
    }
    Ok(())
}

fn write_archive(out: &mut impl Write, archive: &ArchiveMatches, noun: &str, order: MemberCommands) -> io::Result<()> {
    let error = escape_line(archive.error.as_deref().unwrap_or_default());
    match archive.count {
        Some(0) => writeln!(out, "The archive has no matches.")?,
        Some(count) => writeln!(out, "The archive has {}.", pluralize(count, noun))?,
        None => writeln!(out, "Warning: the archive was not checked completely: {error}.")?,
    }
    if let Some(commands) = &archive.command {
        if order == MemberCommands::Withheld {
            writeln!(
                out,
                "Confirm this erasure first: the archive may have the only match of a trace that continues elsewhere."
            )?;
        }
        writeln!(
            out,
            "This erasure does not change the archive. Run with the archive's credentials:"
        )?;
        // Other line breaks belong to a quoted argument.
        writeln!(out, "  {}", commands.replace("\nvtctl --addr=", "\n  vtctl --addr="))?;
    }
    Ok(())
}

fn write_member(out: &mut impl Write, member: &MemberMatches, noun: &str, commands: MemberCommands) -> io::Result<()> {
    let url = member.url.as_deref().unwrap_or("this deployment");
    let name = format!("{} ({url}, tenant {})", member.name, member.tenant);
    match (member.count, &member.error) {
        (Some(0), _) => writeln!(out, "Member {name} has no matches.")?,
        (Some(count), _) => writeln!(out, "Member {name} has {}.", pluralize(count, noun))?,
        (None, error) => writeln!(
            out,
            "Warning: member {name} was not searched: {}. It may have the only match of further traces, so repeat this \
             erasure here when the member can be read.",
            escape_line(error.as_deref().unwrap_or_default())
        )?,
    }
    if let (Some(_), Some(error)) = (member.count, &member.error) {
        writeln!(out, "Its trash was not searched: {}.", escape_line(error))?;
    }
    match commands {
        _ if member.commands.is_empty() => Ok(()),
        MemberCommands::Withheld => writeln!(out, "Its commands are printed when you confirm this erasure."),
        MemberCommands::Shown => {
            writeln!(out, "To finish the erasure there, run with its credentials:")?;
            let mut commands = member.commands.iter();
            commands.try_for_each(|command| writeln!(out, "  {command}"))
        }
    }
}
