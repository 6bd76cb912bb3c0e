"""Helpers that render a chart with values."""

import functools
import os
import pathlib
import subprocess

import yaml

# The one in C is much faster.
Loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
HERE = pathlib.Path(__file__).parent
HELM = HERE.parents[2] / "deploy" / "helm"
LAST_RELEASE = HERE / "released" / "0.7.0"
RELEASE = "traces"
# The values that a release needs if the chart cannot generate its secrets.
OWN_SECRETS = "cluster.secretName=own,auth.queryTokenSecretName=own-token"
BINARIES = pathlib.Path(os.environ["VT_BIN_DIR"])


def helm(*arguments):
    """Returns the output of a helm command, and fails the test on an error."""
    done = subprocess.run(["helm", *map(str, arguments)], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr + done.stdout
    return done.stdout


@functools.cache
def text(chart, values=None, *more):
    """Returns the rendered manifests as a string."""
    files = ["--values", HERE / "values" / values] if values else []
    return helm("template", RELEASE, HELM / chart, "--namespace", "tracing", *files, *more)


def template(chart, values=None, *more):
    """The objects of a chart."""
    return [document for document in yaml.load_all(text(chart, values, *more), Loader) if document]


def find(objects, kind, component):
    """The object of a kind that belongs to a component."""
    fits = [o for o in objects if o["kind"] == kind and o["metadata"]["name"].endswith(component)]
    assert len(fits) == 1, f"{len(fits)} objects of kind {kind} for {component}"
    return fits[0]


def secret_job(objects, component):
    """The Job that creates the Secret of a component. Its name ends with a digest."""
    (job,) = [o for o in objects if o["kind"] == "Job" and f"-{component}-secret-" in o["metadata"]["name"]]
    return job
