//go:build !linux

package delay

import "time"

// Sleep pauses the caller for at least d.
func Sleep(d time.Duration) { time.Sleep(d) }

// timer lets one goroutine wait.
type timer struct{}

func newTimer() (*timer, error) { return &timer{}, nil }

func (*timer) waitUntil(due time.Time) { time.Sleep(time.Until(due)) }

func (*timer) close() {}
