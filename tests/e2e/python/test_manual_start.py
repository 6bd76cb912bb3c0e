"""The commands of the README and of docs/start work as written."""

import re

import pytest
from manual import ROOT, Page
from manual_shell import runs
from sample_data import OLD_DAY, count_spans

README = "../README.md"
TUTORIAL = "start/tutorial.md"


def test_the_readme(shell):
    # The README assumes a running demo.
    shell.start()
    shell.run_block(Page(TUTORIAL).shell_block("sample-traces.sh"))
    scripts = [re.sub(r"^make .*\n", "", block.script(), flags=re.MULTILINE) for block in Page(README).shell_blocks]
    output = "".join(shell.execute(script) for script in scripts)
    assert '"traceID"' in output and '"payment"' in output, output


@runs(TUTORIAL)
def test_the_tutorial_gives_the_responses_that_it_shows(shell):
    shell.start()
    compared = 0
    for block in shell.page.shell_blocks:
        if block == shell.page.shell_block("make demo"):
            continue
        output = shell.run_block(block)
        if shown := shell.page.response_to(block):
            pattern = ".*".join(re.escape(part) for part in shown.strip().split("…"))
            assert re.fullmatch(pattern, output.strip()), f"{block.text}\nshown: {shown}\nreceived: {output}"
            compared += 1
    assert compared == shell.page.text.count("```text") > 0


@pytest.mark.parametrize("page", [README, TUTORIAL])
def test_the_demo_is_a_make_target(page):
    named = set(re.findall(r"(?:^|`)make ([a-z-]+)", Page(page).text, re.MULTILINE))
    targets = set(re.findall(r"^([a-z-]+):", ROOT.joinpath("Makefile").read_text(), re.MULTILINE))
    assert "demo" in named and named <= targets


def import_history(shell, source, url, path, tenant=0):
    """The source is another vt, which serves the APIs of all three backends."""
    shell.redirect(url, source.url + path)
    shell.write("tenants.toml", '[[tenant]]\nid = "1:0"\nnames = ["shop"]\n')
    server = shell.start("--retentionPeriod=30d", "--tenant.config=tenants.toml")
    shell.run("vtctl import")
    assert count_spans(server, tenant=tenant) == count_spans(source, f"_time:{OLD_DAY}Z") > 0


@runs("start/from-jaeger.md")
def test_migration_from_jaeger(shell, sample_server):
    import_history(shell, sample_server, "http://jaeger:16686", "/select/jaeger")


@runs("start/from-tempo.md")
def test_migration_from_tempo(shell, sample_server):
    import_history(shell, sample_server, "http://tempo:3200", "/select/tempo", tenant=1)


@runs("start/from-victoriatraces.md")
def test_migration_from_victoriatraces(shell, sample_server):
    shell.write("query.token", "a-server-on-loopback-ignores-it\n")
    import_history(shell, sample_server, "http://victoria-traces:10428", "")
