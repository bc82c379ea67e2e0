"""From tokens to a tree. Names of functions and variables are checked here, also in branches that are never taken."""

from collections.abc import Container
from typing import NoReturn

from daemon.template import constants
from daemon.template import nodes as n
from daemon.template.faults import Kind, TemplateFault
from daemon.template.lexer import Lexer, Sort, Token

#: words with a meaning of their own.
_WORDS = frozenset({
    "block", "break", "continue", "define", "else", "end", "if", "nil", "range", "template", "with", "true", "false",
})  # fmt: skip
#: pipelines in one another.
_DEPTH_MAX = 100


def parse(text: str, functions: Container[str], left: str = "{{", right: str = "}}") -> n.Tree:
    """Parse a template. `functions`: the names that exist. Raises: TemplateFault."""
    parser = _Parser(list(Lexer(text, left, right).tokens()), functions)
    try:
        body, _ = parser.body(top=True)
    except RecursionError:
        raise TemplateFault("depth", "blocks are nested too deep", 0) from None
    return n.Tree(text, body, parser.defined)


def _is_blank(body: n.Body) -> bool:
    return all(isinstance(part, n.Literal) and not part.text.strip() for part in body)


class _Parser:
    def __init__(self, tokens: list[Token], functions: Container[str]) -> None:
        self._tokens = tokens
        self._next = 0
        self._functions = functions
        #: variables that can be seen here; "" is `$`.
        self._variables = [""]
        self._ranges = 0
        self._depth = 0
        self.defined: dict[str, n.Body] = {}

    # tokens

    def _peek(self, *, spaces: bool = False) -> Token:
        if not spaces:
            while self._tokens[self._next].sort == "space":
                self._next += 1
        return self._tokens[self._next]

    def _take(self) -> Token:
        token = self._peek()
        self._next += 1
        return token

    def _fail(self, message: str, token: Token, kind: Kind = "syntax") -> NoReturn:
        raise TemplateFault(kind, message, token.at)

    def _expect(self, sort: Sort, where: str) -> Token:
        token = self._take()
        if token.sort != sort:
            self._fail(f"unexpected {_said(token)} in {where}", token)
        return token

    # parts

    def body(self, *, top: bool = False) -> tuple[n.Body, Token]:
        """Everything until `end` or `else`, which is returned, or at the top until the end of the text."""
        parts: list[n.Part] = []
        while True:
            token = self._tokens[self._next]
            if token.sort == "end of text":
                if not top:
                    self._fail("an `end` is missing", token)
                return tuple(parts), token
            if token.sort == "text":
                self._next += 1
                parts.append(n.Literal(token.text))
                continue
            word = self._peek()
            if word.sort == "word" and word.text in ("end", "else"):
                if top:
                    self._fail(f"this `{word.text}` has no opening action", word)
                self._next += 1
                return tuple(parts), word
            parts += self._action(word, top=top)

    def _action(self, word: Token, *, top: bool) -> list[n.Part]:
        if word.sort == "word" and word.text in _WORDS - {"nil", "true", "false"}:
            self._next += 1
            match word.text:
                case "if" | "with":
                    return [self._if(word)]
                case "range":
                    return [self._range()]
                case "define":
                    if not top:
                        self._fail("`define` is allowed only at the top level", word)
                    self._define(self._name("define"))
                    self._expect("close", "end")
                    return []
                case "break" | "continue":
                    if not self._ranges:
                        self._fail(f"`{word.text}` is allowed only in a `range`", word)
                    self._expect("close", word.text)
                    return [n.Jump(word.text == "break")]
            return [self._call(word)]
        return [n.Show(self._pipe("an action", "close"))]

    def _name(self, where: str) -> str:
        token = self._take()
        if token.sort not in ("string", "raw"):
            self._fail(f"`{where}` needs a name in quotes, not {_said(token)}", token)
        return constants.string(token)

    def _define(self, name: str) -> None:
        """The body of a definition, after its name. It sees no variables from outside."""
        self._expect("close", "define")
        self._body_of(name)

    def _body_of(self, name: str) -> None:
        outside = self._variables, self._ranges
        self._variables, self._ranges = [""], 0
        body, end = self.body()
        self._variables, self._ranges = outside
        if end.text != "end":
            self._fail("a definition has no `else`", end)
        known = self.defined.get(name)
        if known is None or _is_blank(known):
            self.defined[name] = body
        elif not _is_blank(body):
            self._fail(f'the template "{name}" is defined twice', end)

    def _call(self, word: Token) -> n.Part:
        """`template` and `block`: a block is a definition that is called where it stands."""
        name = self._name(word.text)
        pipe = None
        if word.text == "block" or self._peek().sort != "close":
            pipe = self._pipe(word.text, "close")
        else:
            self._next += 1
        if word.text == "block":
            self._body_of(name)
            self._expect("close", "end")
        return n.Call(word.at, name, pipe)

    def _if(self, word: Token) -> n.Part:
        """After `if` or `with`, until its end."""
        before = len(self._variables)
        pipe = self._pipe(word.text, "close")
        then, end = self.body()
        other: n.Body = ()
        if end.text == "else":
            again = self._peek()
            if again.sort == "word" and again.text == word.text:
                # `else if` shares the end
                self._next += 1
                other = (self._if(again),)
                del self._variables[before:]
                return n.If(pipe, then, other, word.text == "with")
            other = self._else()
        self._expect("close", "end")
        del self._variables[before:]
        return n.If(pipe, then, other, word.text == "with")

    def _else(self) -> n.Body:
        self._expect("close", "else")
        other, end = self.body()
        if end.text != "end":
            self._fail("there is an `else` already", end)
        return other

    def _range(self) -> n.Part:
        before = len(self._variables)
        pipe = self._pipe("range", "close")
        self._ranges += 1
        each, end = self.body()
        self._ranges -= 1
        other = self._else() if end.text == "else" else ()
        self._expect("close", "end")
        del self._variables[before:]
        return n.Range(pipe, each, other)

    # pipelines

    def _pipe(self, where: str, end: Sort) -> n.Pipe:
        """A pipeline with the token that ends it."""
        self._depth += 1
        start = self._peek()
        if self._depth > _DEPTH_MAX:
            self._fail("parentheses are nested too deep", start, "depth")
        sets, declares = self._sets(where)
        commands: list[tuple[n.Node, ...]] = []
        while self._peek().sort != end:
            if commands:
                self._expect("|", where)
                if self._peek().sort == end:
                    break  # Go takes a last `|` without anything behind it
            commands.append(self._command(where, is_first=not commands))
        self._next += 1
        if not commands:
            self._fail(f"{where} lacks a value", start)
        self._depth -= 1
        return n.Pipe(start.at, tuple(commands), sets, declares)

    def _sets(self, where: str) -> tuple[tuple[str, ...], bool]:
        """`$x :=`, `$x =`, and in a range `$i, $x :=`."""
        first, names = self._next, list[str]()
        while self._peek().sort == "variable":
            token = self._take()
            names.append(token.text[1:])
            sign = self._peek()
            if sign.sort in (":=", "="):
                self._next += 1
                self._variables += names
                return tuple(names), sign.sort == ":="
            if sign.sort != ",":
                break
            if where != "range" or len(names) == 2:
                self._fail("too many variables: only `range` sets two", sign)
            self._next += 1
        self._next = first
        return (), False

    def _command(self, where: str, *, is_first: bool) -> tuple[n.Node, ...]:
        found: list[n.Node] = []
        while True:
            token = self._peek()
            if token.sort in ("close", ")", "|"):
                break
            found.append(self._operand(where))
            after = self._peek(spaces=True)
            if after.sort not in ("space", "close", ")", "|"):
                self._fail(f"unexpected {_said(after)} in {where}: separate words with spaces", after)
        if not found:
            self._fail(f"{_said(token)} does not belong here: a value is missing", token)
        if not is_first and isinstance(found[0], n.Bool | n.Dot | n.Nil | n.Constant | n.Text):
            self._fail("only a function can take the value before `|`", token)
        return tuple(found)

    def _operand(self, where: str) -> n.Node:
        token = self._peek()
        start = self._term(where)
        names = []
        while self._peek(spaces=True).sort == "field":
            names.append(self._take().text[1:])
        if not names:
            return start
        if isinstance(start, n.Field | n.Variable):
            return start._replace(names=(*start.names, *names))
        if isinstance(start, n.Bool | n.Dot | n.Nil | n.Constant | n.Text):
            self._fail(f"{_said(token)} has no fields", token)
        return n.Chain(token.at, start, tuple(names))

    def _term(self, where: str) -> n.Node:
        token = self._take()
        at = token.at
        match token.sort:
            case "word":
                return self._word(token)
            case "dot":
                return n.Dot(at)
            case "field":
                return n.Field(at, (token.text[1:],))
            case "variable":
                if token.text[1:] not in self._variables:
                    self._fail(f"the variable {token.text} is not declared here", token, "undefined-variable")
                return n.Variable(at, token.text[1:], ())
            case "char":
                return n.Constant(at, constants.character(token))
            case "number":
                return n.Constant(at, constants.number(token))
            case "string" | "raw":
                return n.Text(at, constants.string(token))
            case "(":
                return self._pipe("parentheses", ")")
        raise TemplateFault("syntax", f"unexpected {_said(token)} in {where}", at)

    def _word(self, token: Token) -> n.Node:
        if token.text in ("true", "false"):
            return n.Bool(token.at, token.text == "true")
        if token.text == "nil":
            return n.Nil(token.at)
        if token.text in _WORDS:
            self._fail(f"`{token.text}` does not belong here", token)
        if token.text not in self._functions:
            self._fail(unknown_function(token.text, self._functions), token, "unknown-function")
        return n.Function(token.at, token.text)


def _said(token: Token) -> str:
    return {"close": "the end of the action", "end of text": "the end of the text"}.get(
        token.sort, token.text
    )


_CERTIFICATES = "pkiCert issues certificates; see `encamp help vault`"
_SERVICES = "nomadServices lists the services of this namespace"
#: functions of Nomad's templates that need Consul, Vault or the network.
_INSTEAD = {
    "connect": 'nomadService "NAME" lists the instances of a service',
    "sprig_getHostByName": 'write the name itself, or use nomadService "NAME" for the addresses of a service',
    **dict.fromkeys(("caRoots", "caLeaf"), _CERTIFICATES),
    **dict.fromkeys(("exportedServices", "importedServices", "partitions", "peerings"), _SERVICES),
}


def unknown_function(name: str, known: Container[str]) -> str:
    """The error message for a name that is not among the known functions."""
    if name in _INSTEAD:
        return f"the function {name} is not supported: {_INSTEAD[name]}"
    similar = next((each for each in (f"sprig_{name}", name.removeprefix("sprig_")) if each in known), "")
    return f"there is no function {name}" + (f": did you mean {similar}?" if similar else "")
