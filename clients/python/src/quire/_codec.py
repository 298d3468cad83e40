"""The conversion of a job's arguments to and from plain JSON, checked against their type."""

import base64
import dataclasses
import enum
import json
import math
import sys
import types
import typing
from collections import abc
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Generic, Literal, TypeVar, cast, get_args, get_origin
from uuid import UUID

from ._errors import Reject

T = TypeVar("T")

Decoder = Callable[[Any], Any]
"""Converts a JSON value, or raises _MismatchError."""

_MAX_SHOWN_LENGTH = 40


class InvalidPayload(Reject):
    """A job's value is not JSON of the type that its definition names."""

    def __init__(self, field: str, cause: str) -> None:
        super().__init__(field, cause)
        self.field = field
        """The JSON path of the field, such as items.0.price. It is empty if no field is at fault."""
        self.cause = cause

    def __str__(self) -> str:
        at = f"field {json.dumps(self.field, ensure_ascii=False)}: " if self.field else ""
        return f"invalid payload: {at}{self.cause}"


class _MismatchError(Exception):
    def __init__(self, cause: str, *path: object) -> None:
        self.cause, self.path = cause, path


class Codec(Generic[T]):
    """Encodes and decodes the values of one type. The constructor raises TypeError if the type has no JSON form."""

    def __init__(self, kind: type[T]) -> None:
        self._decode = _Compiler().decoder(kind)

    def encode(self, args: T) -> bytes:
        """Raise InvalidPayload if a worker would reject the result."""
        try:
            text = json.dumps(args, default=_to_json, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
            data = text.encode()
        except (TypeError, ValueError) as error:
            raise InvalidPayload("", str(error)) from error
        self.decode(data)
        return data

    def decode(self, data: bytes) -> T:
        try:
            return cast(T, self._decode(json.loads(data.decode(), parse_constant=_reject_constant)))
        except _MismatchError as error:
            raise InvalidPayload(".".join(map(str, error.path)), error.cause) from None
        except RecursionError:
            raise InvalidPayload("", "the value is nested too deeply") from None
        except ValueError as error:
            raise InvalidPayload("", f"the value is not JSON: {error}") from None


def _reject_constant(name: str) -> None:
    raise ValueError(f"{name} is not a JSON number")


def _json_name(field: dataclasses.Field[Any]) -> str:
    return str(field.metadata.get("json", field.name))


def _to_json(value: Any) -> object:
    if hasattr(value, "model_dump_json"):
        return json.loads(value.model_dump_json(by_alias=True, round_trip=True))
    if dataclasses.is_dataclass(value):
        return {_json_name(field): getattr(value, field.name) for field in dataclasses.fields(value) if field.init}
    match value:
        case enum.Enum():
            return value.value
        case date() | time():
            return value.isoformat()
        case UUID() | Decimal():
            return str(value)
        case bytes():
            return base64.b64encode(value).decode()
        case abc.Mapping():
            return dict(value)
        case abc.Set() | abc.Sequence():
            return list(value)
    raise TypeError(f"a value of type {type(value).__name__} has no JSON form")


_JSON_TYPES: dict[type, str] = {
    str: "a string",
    bool: "a boolean",
    int: "an integer",
    float: "a number",
    list: "an array",
    dict: "an object",
    types.NoneType: "null",
}

_TEXT_TYPES: dict[type, tuple[str, Callable[[str], object]]] = {
    datetime: ("a time such as 2026-01-02T15:04:05Z", datetime.fromisoformat),
    date: ("a date such as 2026-01-02", date.fromisoformat),
    time: ("a time of day such as 15:04:05", time.fromisoformat),
    UUID: ("a UUID", UUID),
    Decimal: ("a decimal number in a string", Decimal),
    bytes: ("base64 text", lambda text: base64.b64decode(text, validate=True)),
}

_COLLECTIONS: dict[object, type] = {
    list: list,
    abc.Sequence: list,
    tuple: tuple,
    set: set,
    abc.Set: set,
    frozenset: frozenset,
}


def _expected(what: str, value: object) -> _MismatchError:
    """The value itself is left out, so that dead letters with the same fault have the same reason."""
    return _MismatchError(f"expected {what}, got {'a number' if type(value) is int else _JSON_TYPES[type(value)]}")


def _check(kind: type, value: Any) -> Any:
    if type(value) is not kind:
        raise _expected(_JSON_TYPES[kind], value)
    return value


def _at(name: object, decode: Decoder, value: object) -> Any:
    try:
        return decode(value)
    except _MismatchError as error:
        raise _MismatchError(error.cause, str(name)[:_MAX_SHOWN_LENGTH], *error.path) from None


def _construct(build: Callable[[], T]) -> T:
    """Call the program's constructor or validator. Any exception of it means that the payload is invalid."""
    try:
        return build()
    except Exception as error:
        if callable(details := getattr(error, "errors", None)) and (found := details()):  # as pydantic has them
            raise _MismatchError(found[0]["msg"], *found[0]["loc"]) from None
        raise _MismatchError(str(error) or type(error).__name__) from None


def _float(value: Any) -> float:
    if type(value) not in (int, float):
        raise _expected("a number", value)
    if abs(value) > sys.float_info.max or not math.isfinite(value):
        raise _MismatchError("the number is too large")
    return float(value)


def _text(what: str, parse: Callable[[str], object]) -> Decoder:
    def decode(value: object) -> object:
        if not isinstance(value, str):
            raise _expected(what, value)
        try:
            return parse(value)
        except (ValueError, ArithmeticError):
            raise _MismatchError(f"expected {what}") from None

    return decode


def _choice(choices: list[object]) -> Decoder:
    forms = [(json.loads(json.dumps(choice, default=_to_json)), choice) for choice in choices]

    def decode(value: object) -> object:
        for form, choice in forms:
            if form == value and isinstance(form, bool) == isinstance(value, bool):
                return choice
        raise _MismatchError(f"expected one of {', '.join(json.dumps(form) for form, _ in forms)}")

    return decode


def _union(decoders: list[Decoder], optional: bool) -> Decoder:
    def decode(value: object) -> object:
        if value is None and optional:
            return None
        errors = []
        for decoder in decoders:
            try:
                return decoder(value)
            except _MismatchError as error:
                errors.append(error)
        closest = max(errors, key=lambda error: len(error.path))
        raise closest if closest.path else _MismatchError("; or ".join(error.cause for error in errors))

    return decode


def _collection(kind: type, item: Decoder) -> Decoder:
    def decode(value: object) -> object:
        # Go encodes an empty slice or map as null.
        items = [_at(n, item, each) for n, each in enumerate([] if value is None else _check(list, value))]
        return _construct(lambda: kind(items))

    return decode


def _fixed_tuple(items: list[Decoder]) -> Decoder:
    def decode(value: Any) -> object:
        if len(_check(list, value)) != len(items):
            raise _MismatchError(f"expected {len(items)} items, got {len(value)}")
        return tuple(_at(n, item, value[n]) for n, item in enumerate(items))

    return decode


def _mapping(key: Decoder, item: Decoder) -> Decoder:
    def decode(value: object) -> object:
        pairs = () if value is None else _check(dict, value).items()
        return {_at(name, key, name): _at(name, item, each) for name, each in pairs}

    return decode


def _is_optional(kind: object) -> bool:
    return get_origin(kind) in (typing.Union, types.UnionType) and types.NoneType in get_args(kind)


@dataclasses.dataclass
class _Field:
    name: str
    json_name: str
    decode: Decoder
    if_missing: Literal["fail", "omit", "none"]


class _Compiler:
    """Builds the decoder of a type once, so that an unsupported type is reported where the job is defined."""

    def __init__(self) -> None:
        self._records: dict[type, Decoder] = {}  # a record may refer to itself

    def decoder(self, kind: Any) -> Decoder:
        origin, args = get_origin(kind) or kind, get_args(kind)
        if kind in (Any, object):
            return lambda value: value
        if origin is typing.Annotated:
            return self.decoder(args[0])
        if isinstance(kind, typing.NewType):
            return self.decoder(kind.__supertype__)
        if type(kind).__name__ == "TypeAliasType":
            compiled: list[Decoder] = []
            if kind not in self._records:
                self._records[kind] = lambda value: compiled[0](value)
                compiled.append(self.decoder(kind.__value__))
            return self._records[kind]
        if origin is Literal:
            return _choice(list(args))
        if origin in (typing.Union, types.UnionType):
            return _union([self.decoder(arg) for arg in args if arg is not types.NoneType], _is_optional(kind))
        if origin is tuple and args and args[-1] is not ...:
            return _fixed_tuple([self.decoder(arg) for arg in args])
        if origin in _COLLECTIONS:
            return _collection(_COLLECTIONS[origin], self.decoder(args[0] if args else Any))
        if origin in (dict, abc.Mapping):
            key, item = args or (str, Any)
            return _mapping(self._key_decoder(key), self.decoder(item))
        return self._class_decoder(types.NoneType if kind is None else kind)

    def _key_decoder(self, kind: Any) -> Decoder:
        return _text("an integer as the key", int) if kind is int else self.decoder(kind)

    def _class_decoder(self, kind: Any) -> Decoder:
        if kind is float:
            return _float
        if kind in _JSON_TYPES:
            return lambda value: _check(kind, value)
        if kind in _TEXT_TYPES:
            return _text(*_TEXT_TYPES[kind])
        if isinstance(kind, type):
            if issubclass(kind, enum.Enum):
                return _choice(list(kind))
            if validate := getattr(kind, "model_validate_json", None):
                return lambda value: _construct(lambda: validate(json.dumps(value)))
            if dataclasses.is_dataclass(kind) or typing.is_typeddict(kind):
                return self._records.get(kind) or self._record_decoder(kind)
        raise TypeError(f"the type {kind!r} has no JSON form; use a dataclass, a pydantic model or a type of JSON")

    def _record_decoder(self, kind: Any) -> Decoder:
        fields: list[_Field] = []

        def decode(value: Any) -> object:
            values = {}
            _check(dict, value)
            for field in fields:
                if field.json_name in value:
                    values[field.name] = _at(field.json_name, field.decode, value[field.json_name])
                elif field.if_missing == "none":
                    values[field.name] = None
                elif field.if_missing == "fail":
                    raise _MismatchError("it is missing", field.json_name)
            return _construct(lambda: kind(**values))

        self._records[kind] = decode
        try:
            hints = typing.get_type_hints(kind, localns={kind.__name__: kind})
        except NameError as error:
            raise TypeError(f"{kind.__name__}: {error}; define the job after the types of its fields") from None
        for name, json_name, has_default in _field_names(kind):
            try:
                decoder = self.decoder(hints[name])
            except TypeError as error:
                raise TypeError(f"{kind.__name__}.{name}: {error}") from None
            optional = _is_optional(hints[name])
            fields.append(_Field(name, json_name, decoder, "omit" if has_default else "none" if optional else "fail"))
        return decode


def _field_names(kind: Any) -> list[tuple[str, str, bool]]:
    """Return the name and the JSON name of each field, and whether it may be left out."""
    if typing.is_typeddict(kind):
        return [(name, name, name in kind.__optional_keys__) for name in kind.__annotations__]
    return [
        (field.name, _json_name(field), not (field.default is field.default_factory is dataclasses.MISSING))
        for field in dataclasses.fields(kind)
        if field.init
    ]
