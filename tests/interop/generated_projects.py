"""Makes Compose projects from seeds. Most values occur only once, so a result shows which file each has come from."""

import json
import os
from dataclasses import dataclass, field
from itertools import count
from random import Random
from typing import NamedTuple

SERVICES = ("web", "api", "db", "cache")
FOLDERS = (".", "api", "api/deep", "lib", "conf")
NAMES = ("A", "B", "C", "D", "E")
#: the top-level entries to which services refer.
DECLARED = {
    "volumes": ("data", "logs"),
    "networks": ("front", "back"),
    "secrets": ("pw", "key"),
    "configs": ("conf",),
}


class Plain(str):
    """YAML without quotes."""

    __slots__ = ()


class Tagged(NamedTuple):
    tag: str
    value: object


def as_yaml(data):
    if isinstance(data, Tagged):
        return f"{data.tag} {as_yaml(data.value)}"
    if isinstance(data, dict):
        return "{" + ", ".join(f"{key}: {as_yaml(each)}" for key, each in data.items()) + "}"
    if isinstance(data, list):
        return "[" + ", ".join(map(as_yaml, data)) + "]"
    return data if isinstance(data, Plain) else json.dumps(data, ensure_ascii=False)


@dataclass
class Generated:
    """Paths are relative to the folder of `compose.yaml`, in which the command runs."""

    files: dict[str, str] = field(default_factory=dict)
    overrides: list[str] = field(default_factory=list)
    env_files: list[str] = field(default_factory=list)
    profiles: list[str] = field(default_factory=list)
    environment: dict[str, str] = field(default_factory=dict)


def generate(seed):
    return _Generator(seed).project()


class _Generator:
    def __init__(self, seed):
        self.random, self.numbers, self.out = Random(seed), count(1000), Generated()
        self.services = SERVICES[: self.random.randint(1, len(SERVICES))]
        #: most projects have no deliberate mistake, because one hides all else.
        self.mistakes = 0.03 if self.chance(0.25) else 0

    def chance(self, share):
        return self.random.random() < share

    def slip(self):
        return self.chance(self.mistakes)

    def pick(self, *choices):
        return self.random.choice(choices)

    def some(self, choices, most=3):
        return self.random.sample(list(choices), self.random.randint(1, min(most, len(choices))))

    def number(self):
        return next(self.numbers)

    def word(self):
        return f"v{self.number()}"

    def project(self):
        out = self.out
        for folder in (*FOLDERS, "../home"):
            self.folder(folder)
        main = self.document(".", self.services, is_first=True) | self.declarations(is_first=True)
        self.write("compose.yaml", main)
        for path in self.some(("prod.yaml", "conf/more.yaml"), 2) if self.chance(0.7) else ():
            out.overrides.append(path)
            self.write(
                path, self.later(".", self.services), *([self.later(".", self.services)] * self.chance(0.1))
            )
        out.environment = {name: self.pick(self.word(), "") for name in NAMES if self.chance(0.12)}
        if self.chance(0.25):
            out.env_files = self.some(("a.env", "b.env", "conf/a.env")) + ["none.env"] * self.slip()
        if self.chance(0.3):
            out.profiles = self.some(("p", "q", "*"), 2)
        settings = {
            "COMPOSE_PROFILES": self.pick("p", "p, q", " q", ""),
            "COMPOSE_ENV_FILES": self.pick("b.env", "a.env,lib/b.env"),
            "COMPOSE_DISABLE_ENV_FILE": self.pick("1", "true", "false"),
            "COMPOSE_PROJECT_NAME": self.word(),
        }
        out.environment |= {name: value for name, value in settings.items() if self.chance(0.1)}
        return out

    def write(self, path, *documents):
        texts = ("".join(f"{key}: {as_yaml(each)}\n" for key, each in one.items()) for one in documents)
        self.out.files[os.path.normpath(path)] = "---\n".join(texts)

    def folder(self, folder):
        files = {name: self.env_text() for name in ("a.env", "b.env", *[".env"] * self.chance(0.6))}
        if ".env" in files and self.chance(0.15):
            files[".env"] += self.pick("COMPOSE_PROFILES=q\n", f"COMPOSE_PROJECT_NAME={self.word()}\n")
        lines = ("{0}={1}", "  {0}='{1}' # $A ", "{0}", "  # {0}={1}", "{0}=", "", '{0}="{1}\\n')
        files["raw.env"] = "".join(
            f"{self.pick(*lines).format(name, self.word())}\n" for name in self.some(NAMES)
        )
        files["text"] = self.word()
        self.out.files |= {os.path.normpath(f"{folder}/{name}"): text for name, text in files.items()}

    def env_text(self):
        lines = [self.env_line(self.pick(*NAMES)) for _ in range(self.random.randint(0, 5))]
        if self.chance(self.mistakes / 5):
            lines.append(self.pick("A B=1", 'A="open', "A!=1"))
        end = self.pick("\n", "\n", "\r\n")
        return "".join(line + end for line in lines)

    def env_line(self, name):
        text, word = self.text(), self.word()
        return self.pick(
            *[f"{name}={text}"] * 5,
            f"export {name}={text} # note",
            f" {name} = {text}#kept  ",
            f"{name}: {text}",
            f"{name}='{text} \\' \\n' # note",
            f'{name}="{text} \\" \\$A \\\\ \\t\\a\\0101\\x #"',
            f'{name}="{word}\n{text}"',
            f'{name}=\u00a0"{word}"',
            f"{name}=",
            f"{name}",
            f"# {name}={text}",
        )

    def text(self):
        name, other, word = self.pick(*NAMES), self.pick(*NAMES), self.word()
        if self.chance(self.mistakes / 4):
            return self.pick(f"${{{name}:?needed}}", f"${{{name}?}}", "${A", "${}", "${A!}")
        operator = self.pick(":-", "-", ":+", "+")
        return self.pick(
            word,
            word,
            f"{word}-${name}",
            f"{word}/${{{name}}}/${{{other}}}",
            f"${{{name}{operator}{word}}}",
            f"${{{name}{operator}${{{other}:-{word}}}}}.${{{other}{operator}x}}",
            f"{word} $${name} $${{{other}}} 5$",
            f"{word}.${{COMPOSE_PROJECT_NAME:-}}",
        )

    def document(self, folder, names, *, is_first, depth=0):
        """A file that defines these services, or includes files that do."""
        document, included = {}, []
        if is_first and self.chance(0.3):
            document["name"] = self.pick(self.word(), f"My.{self.word()}", f"${{UNSET:-{self.word()}}}")
        while depth < 2 and self.chance(0.5 if not included else 0.25):
            part = self.some(names, 2)
            document.setdefault("include", []).append(self.include(folder, part, depth))
            included += part
        own = [name for name in names if name not in included or self.chance(0.3)]
        services = {}
        if self.chance(0.2):
            document["x-shared"] = Tagged("&shared", self.keys(SERVICES[-1], is_later=False))
        for name in own:
            bases = [other for other in names if other in {*included, *services} - {name}]
            services[name] = self.service(folder, name, bases, is_later=name in included)
            if "x-shared" in document and self.chance(0.5):
                services[name] = {"<<": Plain("*shared"), **services[name]}
        return document | ({"services": services} if services else {})

    def later(self, folder, names):
        services = {}
        for name in self.some(names):
            service = self.service(
                folder, name, [each for each in services if isinstance(services[each], dict)], is_later=True
            )
            services[name] = self.pick(
                *[service] * 12,
                Tagged("!reset", None),
                Tagged("!override", {"image": self.word(), **self.keys(name, is_later=False)}),
                None,
            )
        document = {"services": services} | (self.declarations(is_first=False) if self.chance(0.3) else {})
        if self.chance(0.1):
            document["include"] = [self.include(folder, self.some(names, 1), depth=1)]
        return document | ({"name": self.word()} if self.chance(0.1) else {})

    def include(self, folder, names, depth):
        there = self.pick(*FOLDERS)
        path, long, directory = f"{there}/{self.word()}.yaml", {}, there
        # Compose finds these from its own folder, so they are wrong in a file that is itself included
        if not depth and folder == "." and self.chance(0.2):
            long["project_directory"] = directory = self.pick(*FOLDERS)
        if not depth and folder == "." and self.chance(0.2):
            long["env_file"] = self.pick("a.env", ["lib/a.env", "lib/b.env"], "/dev/null")
        document = self.document(directory, names, is_first=True, depth=depth + 1)
        self.write(path, document | (self.declarations(is_first=True) if self.chance(0.3) else {}))
        paths = [os.path.relpath(path, folder) + "x" * self.slip()]
        if self.chance(0.2):
            self.write(later := f"lib/{self.word()}.yaml", self.later(directory, names))
            paths.append(os.path.relpath(later, folder))
        return {"path": paths, **long} if long or len(paths) > 1 else self.pick(paths[0], {"path": paths[0]})

    def declarations(self, *, is_first):
        sources = {
            "pw": {"file": self.path("text")},
            "key": {"environment": "HOME"},
            "conf": {"content": self.text()},
        }
        return {
            section: {
                name: sources.get(name) or self.pick(None, {}, {"name": self.word()})
                for name in names
                if (not self.slip() if is_first else self.chance(0.5))
            }
            for section, names in DECLARED.items()
        }

    def service(self, folder, name, bases, *, is_later=False):
        service = {} if is_later or self.slip() else {"image": self.word()}
        if bases and self.chance(0.25):
            base = name if self.slip() else "none" if self.slip() else self.pick(*bases)
            service["extends"] = self.pick(base, {"service": base})
        elif self.chance(0.2):
            service["extends"] = self.base_file(folder, name)
        return service | self.keys(name, is_later=is_later or "extends" in service)

    def base_file(self, folder, name):
        there, base, inner = self.pick(*FOLDERS), self.word(), self.word()
        services = {inner: self.service(there, name, [])}
        services[base] = self.service(there, name, [inner])
        if self.chance(0.1):
            services["unused"] = {"no_such_key": 1}
        self.write(path := f"{there}/{self.word()}.yaml", {"services": services})
        return {"file": os.path.relpath(path, folder), "service": "none" if self.slip() else base}

    def keys(self, name, *, is_later):
        """`is_later`: they are merged into others."""
        makers = self.makers(name)
        usual = [key for key in ("environment", "env_file") if self.chance(0.45)]
        keys = {key: makers[key]() for key in (*usual, *self.some(makers, 6))}
        for key, value in keys.items() if is_later else ():
            if self.chance(0.08):
                keys[key] = Tagged("!reset", self.pick(None, [], "${A:?not read}"))
            elif self.chance(0.08) and isinstance(value, dict | list):
                keys[key] = Tagged("!override", value)
            elif self.chance(0.03) and key in (
                "user",
                "working_dir",
                "environment",
                "command",
                "healthcheck",
            ):
                keys[key] = None
            elif self.chance(0.15) and value and isinstance(value, dict):
                value[self.pick(*value)] = Tagged("!reset", None)
        return keys | ({"no_such_key": 1} if self.slip() else {})

    def makers(self, name):
        pick, some, word, text, number = self.pick, self.some, self.word, self.text, self.number
        later = self.services[SERVICES.index(name) + 1 :]

        def parts(**values):
            return {key: values[key] for key in some(values)}

        def several(make):
            return list({as_yaml(each): each for each in (make() for _ in some(range(3)))}.values())

        def dependencies():
            names = ["none"] if self.slip() else [name] if self.slip() else some(later) if later else []
            conditions = ("service_started", "service_healthy")
            flags = ({}, {}, {"required": False}, {"restart": True})
            return pick(names, {each: {"condition": pick(*conditions), **pick(*flags)} for each in names})

        def grant(section):
            source = pick(*DECLARED[section])
            return pick(
                source,
                {"source": source},
                {"source": source, "target": "/same", "uid": str(number()), "mode": Plain("0440")},
            )

        return {
            "environment": self.assignments,
            "labels": self.assignments,
            "env_file": lambda: pick(self.path("a.env"), several(self.env_file), several(self.env_file)),
            "build": lambda: pick(
                self.path("."),
                parts(context=self.path("lib"), dockerfile=word(), target=word(), args=self.assignments()),
                parts(
                    additional_contexts=pick({"a": self.path("lib")}, ["b=docker-image://b"]), tags=[word()]
                ),
            ),
            "command": lambda: pick(f"run '{word()} a' b", [word(), text()], [], ""),
            "entrypoint": lambda: pick(word(), [word(), "-c"], []),
            "user": text,
            "working_dir": lambda: f"/{text()}",
            "restart": lambda: pick("always", "no", "on-failure:3"),
            "init": lambda: pick(True, False, "${UNSET:-true}"),
            "profiles": lambda: some(("p", "q")) if self.chance(0.5) else [],
            "ports": lambda: several(self.port),
            "expose": lambda: [pick(number(), f"{number()}/udp")],
            "volumes": lambda: several(self.mount),
            "tmpfs": lambda: pick(f"/{word()}", [f"/{word()}:size=1m"]),
            "depends_on": dependencies,
            "networks": lambda: pick(
                some(DECLARED["networks"]),
                {
                    each: pick(None, {"aliases": [word()]})
                    for each in some(("default", *DECLARED["networks"]))
                },
            ),
            "secrets": lambda: several(lambda: grant("secrets")),
            "configs": lambda: [grant("configs")],
            "healthcheck": lambda: parts(
                test=pick(word(), ["CMD", word()], ["NONE"]), interval=f"{number()}s", retries=number()
            ),
            "deploy": lambda: parts(
                replicas=pick(1, 2, "${UNSET:-3}"),
                labels=self.assignments(),
                resources={"limits": parts(cpus=pick("0.5", 2), memory=f"{number()}m")},
            ),
            "logging": lambda: parts(driver=pick("local", "json-file"), options={pick("a", "b"): word()}),
            "ulimits": lambda: {
                pick("nofile", "nproc"): pick(number(), {"soft": number(), "hard": number()})
            },
            "sysctls": lambda: pick({"net.core.somaxconn": number()}, [f"net.{word()}=1"]),
            "cap_add": lambda: some(("CHOWN", "KILL", "SETUID")),
            "dns": lambda: pick("192.0.2.1", ["192.0.2.2", "192.0.2.1"], "${UNSET:-}"),
            "extra_hosts": lambda: pick(
                [f"{word()}:192.0.2.3"], [f"{word()}=192.0.2.4"], {word(): "192.0.2.5"}
            ),
            "devices": lambda: [pick("/dev/a", f"/dev/{word()}:/dev/a", f"/dev/{word()}:/dev/b:r")],
            "stop_grace_period": lambda: pick("1m30s", "500ms"),
            "shm_size": lambda: pick(f"{number()}k", number(), "1.5gb"),
        }

    def assignments(self):
        names = self.some(NAMES)
        if self.chance(0.4):
            return [self.pick(name, f"{name}=", *[f"{name}={self.text()}"] * 4) for name in names]
        scalars = map(Plain, ("no", "true", "010", "1.50", "1e3", "0x1f", "22:22", "1_000", "~", "-0.5"))
        odd = self.pick(*scalars)
        return {name: self.pick(None, "", odd, self.number(), *[self.text()] * 4) for name in names}

    def path(self, name):
        return self.pick(name, name, f"./{name}", f"~/{name}")

    def env_file(self):
        path = self.path("none.env" if self.slip() else self.pick("a.env", "b.env"))
        optional = {"path": self.path(self.pick("none.env", ".env")), "required": False}
        return self.pick(
            path, path, {"path": path}, optional, {"path": self.path("raw.env"), "format": "raw"}
        )

    def port(self):
        inner = self.pick(80, 81)
        outer = self.pick(self.number(), self.number(), 8000 + inner)
        return self.pick(
            inner,
            f"{outer}:{inner}",
            f"0.0.0.0:{outer}:{inner}",
            f"127.0.0.1:{outer}:{inner}/udp",
            "8080-8081:80-81",
            {"target": inner, "published": str(outer), "name": self.word()},
            *["80:http"] * self.slip(),
        )

    def mount(self):
        target, volume = self.pick("/x", "/y", f"/{self.word()}"), self.pick(*DECLARED["volumes"])
        return self.pick(
            target,
            f"{volume}:{target}",
            f"{volume}:{target}:ro,nocopy",
            f"./text:{target}:ro",
            f"/srv/{self.word()}:{target}",
            {"type": "volume", "source": volume, "target": target, "read_only": True},
            {"type": "bind", "source": self.path("text"), "target": target, "read_only": True},
        )
