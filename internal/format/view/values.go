package view

import (
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/jsonl"
)

// timestamp is like jsonl.Micros for a time that is always shown.
func timestamp(us int64) string { return jsonl.Time(ident.Timestamp(us).Time()) }

// secondsSince returns the age of a Unix time in microseconds. It returns 0 if the time is 0 or in the future.
func secondsSince(us int64) float64 {
	if us == 0 {
		return 0
	}
	return max(time.Since(time.UnixMicro(us)).Seconds(), 0)
}

// each renders every element of a list. The result is never nil.
func each[M, V any](list []M, render func(M) V) []V {
	out := make([]V, len(list))
	for i, m := range list {
		out[i] = render(m)
	}
	return out
}

// Settings returns a copy of values with the dashes in its keys replaced by underscores, like all other JSON keys.
func Settings(values map[string]string) map[string]string {
	out := make(map[string]string, len(values))
	for name, value := range values {
		out[strings.ReplaceAll(name, "-", "_")] = value
	}
	return out
}
