package jsonl

import (
	"time"
)

// Micros formats a Unix time in microseconds like Time. It returns "" for 0.
func Micros(us int64) string {
	if us == 0 {
		return ""
	}
	return Time(time.UnixMicro(us))
}

// NonNil returns list, or an empty slice for nil, so that JSON shows [] instead of null.
func NonNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
