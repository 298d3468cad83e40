package jsonl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/record"
)

// The kinds of Effect. Each is also the name of the field that holds the effect's topic.
const (
	EffectAppend = "append"
	EffectPut    = "put"
	EffectDelete = "delete"
	EffectAdd    = "add"
)

// Effect is one write of a transaction, such as {"put": "stock", "key": "tea", "value": "6"}.
type Effect struct {
	Kind, Topic string
	// Record holds the effect's key and value. Only an append uses the other fields of the record.
	Record record.Record
	// Delta is the number that an "add" effect adds to the counter. It is 1 if the JSON object omits "delta".
	Delta     int64
	TTL       time.Duration
	KeepTTL   bool
	IfAbsent  bool
	IfVersion string
}

// effectFields lists the fields that each kind of effect may have besides its topic.
var effectFields = map[string][]string{
	EffectAppend: {"key", "value", "headers", "time", "not_before", "expires", "deleted", "if_version", "if_absent"},
	EffectPut:    {"key", "value", "ttl", "keep_ttl", "if_version", "if_absent"},
	EffectDelete: {"key", "if_version", "if_absent"},
	EffectAdd:    {"key", "delta", "ttl", "keep_ttl"},
}

// ParseEffect decodes a JSON object as an effect. The result may alias object. A null field is treated as absent.
func ParseEffect(object []byte, parseDuration func(string) (time.Duration, error)) (e Effect, err error) {
	var present []string
	err = Members(object, func(name string, raw []byte) error {
		switch {
		case effectFields[name] == nil:
			present = append(present, name)
			return e.set(name, raw, parseDuration)
		case e.Kind != "":
			return fmt.Errorf("an effect has only one of append, put, delete and add, got %q and %q", e.Kind, name)
		}
		e.Kind = name
		e.Topic, err = String(name, raw)
		return err
	})
	if err != nil {
		return e, err
	}
	if e.Kind == "" {
		return e, errors.New(`an effect must name its topic in one of the fields "append", "put", "delete" and "add"`)
	}
	for _, name := range present {
		if allowed := effectFields[e.Kind]; !slices.Contains(allowed, name) {
			return e, fmt.Errorf("field %q does not apply to %q, which takes %s", name, e.Kind, strings.Join(allowed, ", "))
		}
	}
	switch {
	case e.Record.Key == nil && e.Kind != EffectAppend:
		return e, fmt.Errorf(`%q needs the field "key"`, e.Kind)
	case e.Record.Deleted && (e.Record.Key == nil || len(e.Record.Value) > 0):
		return e, errors.New(`a "deleted" record must have a key and no value`)
	case e.Kind == EffectAdd && !slices.Contains(present, "delta"):
		e.Delta = 1
	}
	return e, nil
}

func (e *Effect) set(name string, raw []byte, parseDuration func(string) (time.Duration, error)) (err error) {
	switch name {
	case "key", "value", "headers", "time", "not_before", "expires", "deleted":
		return set(&e.Record, name, raw, ParseTime)
	case "delta":
		// A string is accepted too, because JavaScript cannot write every int64 as a number.
		if e.Delta, err = strconv.ParseInt(string(bytes.Trim(raw, `"`)), 10, 64); err != nil {
			return fmt.Errorf(`"delta" must be a 64-bit integer, got %.40s`, raw)
		}
	case "ttl":
		text, err := String(name, raw)
		if err != nil {
			return err
		}
		if e.TTL, err = parseDuration(text); err != nil {
			return fmt.Errorf("invalid ttl %.40q: %w", text, err)
		}
	case "keep_ttl":
		e.KeepTTL, err = boolean(name, raw)
	case "if_absent":
		e.IfAbsent, err = boolean(name, raw)
	case "if_version":
		if e.IfVersion, err = String(name, raw); err == nil && e.IfVersion == "" {
			err = errors.New(`"if_version" must not be empty: use "if_absent" for a key without a value`)
		}
	default:
		err = fmt.Errorf("%w %.40q", ErrField, name)
	}
	return err
}

func boolean(name string, raw []byte) (b bool, err error) {
	if json.Unmarshal(raw, &b) != nil {
		return false, fmt.Errorf("%q must be true or false", name)
	}
	return b, nil
}

// String decodes the raw value of the named field, which must be a JSON string.
func String(name string, raw []byte) (string, error) {
	if raw[0] != '"' {
		return "", fmt.Errorf("%q must be a string", name)
	}
	text, err := Text(raw)
	return string(text), err
}

// maxMembers limits the number of fields in an object that Members parses. No valid object has that many.
const maxMembers = 32

// Members passes the name and raw value of every non-null member of a JSON object to the callback, which must validate
// the value. It rejects duplicate names.
func Members(object []byte, each func(name string, raw []byte) error) error {
	if !utf8.Valid(object) {
		return ErrUTF8
	}
	var seen []string
	return parseList(bytes.TrimPrefix(object, []byte("\ufeff")), '{', '}', func(s *scanner) error {
		text, raw, err := s.member()
		name := string(text)
		switch {
		case err != nil:
			return err
		case slices.Contains(seen, name):
			return fmt.Errorf("duplicate field %.40q", name)
		case len(seen) == maxMembers:
			return fmt.Errorf("object has more than %d fields", maxMembers)
		}
		if seen = append(seen, name); string(raw) == "null" {
			return nil
		}
		return each(name, raw)
	})
}

// Elements passes the raw value of every element of a JSON array to the callback, which must validate the value.
func Elements(array []byte, each func(raw []byte) error) error {
	return parseList(array, '[', ']', func(s *scanner) error {
		raw, err := s.value()
		if err != nil {
			return err
		}
		return each(raw)
	})
}

// parseList parses text as a comma-separated list between two brackets, and calls item to consume each item.
func parseList(text []byte, opening, closing byte, item func(*scanner) error) error {
	s := scanner{rest: text}
	err := s.expect(opening)
	for first := true; err == nil && !s.skip(closing); first = false {
		if !first {
			err = s.expect(',')
		}
		if err == nil {
			err = item(&s)
		}
	}
	if err == nil && len(s.trim()) > 0 {
		err = errors.New("unexpected data after the JSON value")
	}
	return err
}
