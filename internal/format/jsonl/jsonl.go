// Package jsonl encodes and decodes records as JSON Lines. `quire consume --json` and the HTTP server write
// this format, and `quire produce --format jsonl` and the HTTP server read it. Keys, values and header values
// are JSON strings if they are valid UTF-8 and {"base64":"…"} otherwise, so arbitrary bytes survive a round
// trip.
package jsonl

import (
	"encoding/base64"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/record"
)

// AppendRecord appends rec as a JSON object. The field "version" is omitted if version is empty.
func AppendRecord(dst []byte, rec *record.Record, version string) []byte {
	dst = AppendBytes(append(dst, `{"type":"record","key":`...), rec.Key)
	dst = AppendValue(append(dst, `,"value":`...), rec.Value)
	if rec.Deleted {
		dst = append(dst, `,"deleted":true`...)
	}
	dst = appendHeaders(append(dst, `,"headers":`...), rec.Headers)
	dst = AppendTime(append(dst, `,"time":`...), rec.Time)
	dst = AppendTime(append(dst, `,"append_time":`...), rec.AppendTime)
	if !rec.Expires.IsZero() {
		dst = AppendTime(append(dst, `,"expires":`...), rec.Expires)
	}
	if !rec.NotBefore.IsZero() {
		dst = AppendTime(append(dst, `,"not_before":`...), rec.NotBefore)
	}
	if version != "" {
		dst = AppendString(append(dst, `,"version":`...), version)
	}
	return append(dst, '}')
}

// AppendGap appends the JSON object that marks missing records. Its field "records" is null unless known is
// set.
func AppendGap(dst []byte, reason string, records uint64, known bool) []byte {
	dst = append(AppendString(append(dst, `{"type":"gap","reason":`...), reason), `,"records":`...)
	if known {
		dst = strconv.AppendUint(dst, records, 10)
	} else {
		dst = append(dst, "null"...)
	}
	return append(dst, '}')
}

// AppendBytes appends b as JSON: null for nil, a string if it is UTF-8, and {"base64":"…"} otherwise.
func AppendBytes(dst, b []byte) []byte {
	switch {
	case b == nil:
		return append(dst, "null"...)
	case utf8.Valid(b):
		return appendText(dst, b)
	}
	dst = append(dst, `{"base64":"`...)
	dst = base64.StdEncoding.AppendEncode(dst, b)
	return append(dst, `"}`...)
}

// AppendValue is like AppendBytes, but encodes nil as an empty string.
func AppendValue(dst, b []byte) []byte {
	if b == nil {
		return append(dst, `""`...)
	}
	return AppendBytes(dst, b)
}

// timeLayout is RFC 3339 with microseconds, the precision of record timestamps.
const timeLayout = "2006-01-02T15:04:05.000000Z07:00"

// Time formats t as in JSON output: RFC 3339 in UTC, with microseconds.
func Time(t time.Time) string { return t.UTC().Format(timeLayout) }

// AppendTime appends a time as a JSON string.
func AppendTime(dst []byte, t time.Time) []byte {
	t = t.UTC()
	year, month, day := t.Date()
	if year < 0 || year > 9999 {
		return append(t.AppendFormat(append(dst, '"'), timeLayout), '"')
	}
	hour, minute, second := t.Clock()
	micros := t.Nanosecond() / 1000
	dst = appendTwoDigits(appendTwoDigits(append(dst, '"'), year/100), year%100)
	dst = appendTwoDigits(append(dst, '-'), int(month))
	dst = appendTwoDigits(append(dst, '-'), day)
	dst = appendTwoDigits(append(dst, 'T'), hour)
	dst = appendTwoDigits(append(dst, ':'), minute)
	dst = appendTwoDigits(append(dst, ':'), second)
	dst = appendTwoDigits(appendTwoDigits(appendTwoDigits(append(dst, '.'), micros/10000), micros/100%100), micros%100)
	return append(dst, 'Z', '"')
}

// appendTwoDigits appends n, which must be between 0 and 99, as two decimal digits.
func appendTwoDigits(dst []byte, n int) []byte { return append(dst, byte('0'+n/10), byte('0'+n%10)) }

// appendHeaders appends headers as one JSON object. The values of a repeated name form an array.
func appendHeaders(dst []byte, headers []record.Header) []byte {
	dst = append(dst, '{')
	first := true
	for i, h := range headers {
		if seenBefore(headers, i) {
			continue
		}
		if !first {
			dst = append(dst, ',')
		}
		first = false
		dst = AppendString(dst, strings.ToValidUTF8(h.Key, "\ufffd"))
		dst = append(dst, ':')
		dst = appendHeaderValues(dst, headers[i:])
	}
	return append(dst, '}')
}

func seenBefore(headers []record.Header, i int) bool {
	for _, h := range headers[:i] {
		if h.Key == headers[i].Key {
			return true
		}
	}
	return false
}

// appendHeaderValues appends the values of all headers with the same name as headers[0], as an array if there
// are several.
func appendHeaderValues(dst []byte, headers []record.Header) []byte {
	at, n := len(dst), 0
	dst = append(dst, '[')
	for _, h := range headers {
		if h.Key != headers[0].Key {
			continue
		}
		if n > 0 {
			dst = append(dst, ',')
		}
		dst = AppendValue(dst, h.Value)
		n++
	}
	if n == 1 {
		return append(dst[:at], dst[at+1:]...)
	}
	return append(dst, ']')
}
