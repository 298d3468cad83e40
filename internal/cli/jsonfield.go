package cli

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// jsonMembers holds the members of a JSON object by name, or the elements of an array by their index.
type jsonMembers map[string]json.RawMessage

// membersOf returns nil unless raw is an object or an array.
func membersOf(raw json.RawMessage) (members jsonMembers) {
	var list []json.RawMessage
	if json.Unmarshal(raw, &members) == nil || json.Unmarshal(raw, &list) != nil {
		return members
	}
	members = jsonMembers{}
	for i, element := range list {
		members[strconv.Itoa(i)] = element
	}
	return members
}

// field returns the value that a name or a path with dots selects. Names can contain dots too, so the longest one that
// matches is tried first. within is the path of m itself, for the error.
func (m jsonMembers) field(path, within string) (value json.RawMessage, err error) {
	if value, ok := m[path]; ok {
		return value, nil
	}
	for dot := strings.LastIndexByte(path, '.'); dot >= 0; dot = strings.LastIndexByte(path[:dot], '.') {
		if outer, ok := m[path[:dot]]; ok {
			if value, err = membersOf(outer).field(path[dot+1:], within+path[:dot+1]); err == nil {
				return value, nil
			}
		}
	}
	if err != nil {
		return nil, err
	}
	owner, names := "the object", "no fields"
	if within != "" {
		owner = strings.TrimSuffix(within, ".")
	}
	if len(m) > 0 {
		names = strings.Join(slices.Sorted(maps.Keys(m)), ", ")
	}
	return nil, fmt.Errorf("field %s not found; %s has %s", within+path, owner, names)
}

// mongoTime interprets the value of a time field as MongoDB's Extended JSON: a $date, a $timestamp, or an $oid, which begins
// with its creation time. The path may end inside the wrapper. If the value is no such time, mongoTime returns the zero time,
// and the value without the wrappers of its type.
func mongoTime(path string, value json.RawMessage) (time.Time, json.RawMessage) {
	for len(value) > 0 && value[0] == '{' {
		members := membersOf(value)
		name := strings.Join(slices.Collect(maps.Keys(members)), "")
		if len(members) != 1 || !strings.HasPrefix(name, "$") {
			break
		}
		path, value = path+"."+name, members[name]
	}
	text := strings.Trim(string(value), `"`)
	switch path = "." + strings.TrimSuffix(path, ".$numberLong"); path[strings.LastIndexByte(path, '.')+1:] {
	case "$date": // always in milliseconds, also where the number of digits would not show that
		if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
			return time.UnixMilli(ms), value
		}
	case "$timestamp":
		if seconds, err := strconv.ParseUint(string(membersOf(value)["t"]), 10, 32); err == nil {
			return time.Unix(int64(seconds), 0), value
		}
	case "$oid":
		if id, err := hex.DecodeString(text); err == nil && len(id) == 12 {
			return time.Unix(int64(binary.BigEndian.Uint32(id)), 0), value
		}
	}
	return time.Time{}, value
}
