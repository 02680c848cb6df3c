"""Writes projects full of awkward texts and has others read them back: `muster config` by Python's YAML and
Docker Compose, exports by Python's YAML, kubectl and helm. Every text has to arrive in every form.

usage: texts.py MUSTER [ROUNDS [SEED]]     (run.sh runs it in the lab, which has those programs)
"""

import base64
import json
import pathlib
import random
import re
import subprocess
import sys
import tempfile

import yaml

# Service names that YAML 1.1 takes for something else.
NAMES = ["on", "yes", "no", "y", "true", "null", "web"]
# A release may have a name that is a number.
RELEASE = "123"
AWKWARD = [
    "",
    " ",
    "\n",
    "\n\n",
    "\ta\nb",
    "  a\n b\n",
    "\n a",
    "a\n\n\n",
    "a \n",
    "a\n\t\n",
    "a\n\n b \n\n",
    "a\r\nb",
    "on",
    "Yes",
    "~",
    "123",
    "0o17",
    "017",
    "1e3",
    "12:30:45",
    "2001-01-01",
    "<<",
    "=",
    "- a",
    "? a",
    "a: b",
    "a #b",
    "#a",
    "!a",
    "&a",
    "*a",
    "%a",
    "@a",
    "`a`",
    "'a'",
    '"a"',
    "\\a",
    "---",
    "...",
    "{{ .Values.x }}",
    "{{{{",
    "}}",
    "{{- a -}}",
    "@KEY@ @INDENT@",
    "MUSTERMARK00000X",
    "$HOME $(date) $$",
    "${X}",
    "a\u0085b",
    "a\u2028b\u2029\n",
    "\ufeffa",
    "\x7f",
    "\x1b[0m",
    "\U0001f600\n",
    "é" * 50 + " " + "b  " * 40,
    "word " * 40,
]
PIECES = [
    " ",
    "\n",
    "\t",
    "\r",
    ":",
    "#",
    "-",
    "'",
    '"',
    "\\",
    "|",
    ">",
    "{",
    "}",
    "{{",
    "}}",
    "$",
    "$(",
    "%",
    "=",
    "a",
    "0",
    "é",
    "\u0085",
]


# Kustomize itself refuses these characters, or writes them as line breaks.
NOT_FOR_KUSTOMIZE = re.compile("[\x7f-\x9f\u2028\u2029\ufffe\uffff]")


def texts(chance, count):
    made = ["".join(chance.choices(PIECES, k=chance.randint(1, 12))) for _ in range(count)]
    return AWKWARD + made


def project(all_texts):
    """A service for each name, all with the same texts."""
    escaped = [text.replace("$", "$$") for text in all_texts]
    service = {
        "image": "example/x:1",
        "entrypoint": ["run"],
        "command": escaped,
        "environment": {f"T{number}": text for number, text in enumerate(escaped)},
        "configs": [f"c{number}" for number, _ in enumerate(escaped)],
        "labels": {f"t{number}": text for number, text in enumerate(escaped)},
    }
    configs = {f"c{number}": {"content": text} for number, text in enumerate(escaped)}
    return {"name": "texts", "services": {name: service for name in NAMES}, "configs": configs}


def run(*words, **options):
    done = subprocess.run(words, capture_output=True, timeout=120, **options)
    if done.returncode != 0:
        raise SystemExit(f"{' '.join(map(str, words))[:200]}: {done.stderr.decode(errors='replace')[:1000]}")
    return done.stdout.decode()


def literal(text):
    """The text as a pod has to say it, since Kubernetes fills in `$(NAME)`."""
    return text.replace("$", "$$") if "$(" in text or "$$" in text else text


def content(objects, kind, key):
    """What ConfigMaps or Secrets say under a key."""
    for it in (it for it in objects if it["kind"] == kind):
        data = it.get("data") or {}
        if key in (it.get("stringData") or {}):
            yield it["stringData"][key]
        elif key in data:
            yield base64.b64decode(data[key]).decode() if kind == "Secret" else data[key]
        elif key in (it.get("binaryData") or {}):
            yield base64.b64decode(it["binaryData"][key]).decode()


def exported(objects, all_texts, reader):
    """What did not arrive in the objects of an export."""
    deployments = {it["metadata"]["name"]: it for it in objects if it["kind"] == "Deployment"}
    if sorted(deployments) != sorted(NAMES):
        yield f"{reader}: the Deployments are {list(deployments)}"
        return
    for name, it in deployments.items():
        for place in (it, it["spec"]["template"]):
            for key, value in place["metadata"]["labels"].items():
                if not isinstance(value, str):
                    yield f"{reader}: the label {key} of {name} is {value!r}"
        (container,) = it["spec"]["template"]["spec"]["containers"]
        env = {item["name"]: item for item in container["env"]}
        for number, text in enumerate(all_texts):
            if container["args"][number] != literal(text):
                yield f"{reader}: {text!r} is {container['args'][number]!r} in args"
            item = env[f"T{number}"]
            found = [item.get("value", "")]
            expected = literal(text)
            if "valueFrom" in item:
                found, expected = set(content(objects, "Secret", item["name"])), text
            if any(it != expected for it in found):
                yield f"{reader}: {text!r} is {found!r} in env"
            found = set(content(objects, "ConfigMap", f"c{number}"))
            if found != {text}:
                yield f"{reader}: {text!r} is {found!r} in a ConfigMap"


def check(muster, folder, all_texts):
    """Everything that did not arrive."""
    file = folder / "compose.yaml"
    file.write_text(json.dumps(project(all_texts)))
    command = [text.replace("$", "$$") for text in all_texts]
    config = run(muster, "-f", file, "config")
    again = folder / "again.yaml"
    again.write_text(config)
    readers = {"yaml": yaml.safe_load(config)}
    answer = run("docker", "compose", "-f", again, "config", "--format", "json")
    readers["compose"] = json.loads(answer)
    for reader, found in readers.items():
        for name in NAMES:
            service = found["services"].get(name) or {"command": []}
            for text, arrived in zip(command, service["command"] or [None] * len(command), strict=True):
                if text != arrived:
                    yield f"config, {reader}: {text!r} is {arrived!r}"
    for form in ("kubernetes", "helm"):
        run(muster, "-f", file, "export", "--to", form, "-o", folder / form)
    fewer = [text for text in all_texts if not NOT_FOR_KUSTOMIZE.search(text)]
    file.write_text(json.dumps(project(fewer)))
    run(muster, "-f", file, "export", "--to", "kustomize", "-o", folder / "kustomize")
    plain = folder / "kubernetes"
    documents = {"kubernetes, yaml": [yaml.safe_load(it.read_text()) for it in plain.rglob("*.yaml")]}
    read = lambda path: items(run("kubectl", "label", "--local", "-R", "-f", path, "a=b", "-o", "json"))
    documents["kubernetes, kubectl"] = read(plain)
    built = folder / "built.yaml"
    built.write_text(run("kubectl", "kustomize", folder / "kustomize/base"))
    documents["kustomize"] = read(built)
    secrets = folder / "helm/secrets/values.yaml"
    values = ["-f", secrets] if secrets.exists() else []
    text = run("helm", "template", RELEASE, folder / "helm", "--skip-tests", *values)
    documents["helm"] = [it for it in yaml.safe_load_all(text) if it]
    for reader, objects in documents.items():
        yield from exported(objects, fewer if reader == "kustomize" else all_texts, reader)


def items(text):
    """The objects that kubectl prints one after the other."""
    decoder, at, found = json.JSONDecoder(), 0, []
    while at < len(text.rstrip()):
        value, at = decoder.raw_decode(text, at)
        found += value["items"] if value["kind"] == "List" else [value]
        at += len(text[at:]) - len(text[at:].lstrip())
    return found


def main(muster, rounds="3", seed="1"):
    chance = random.Random(int(seed))
    failures = []
    for _ in range(int(rounds)):
        with tempfile.TemporaryDirectory() as folder:
            all_texts = texts(chance, 60)
            failures += check(muster, pathlib.Path(folder), all_texts)
    for failure in sorted(set(failures)):
        print(f"export-check: {failure}")
    print(f"{len(set(failures))} texts did not arrive")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
