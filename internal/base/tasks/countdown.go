package tasks

import "sync/atomic"

// Countdown returns a function that calls done on its nth call. The function is safe for concurrent use.
func Countdown(n int, done func()) func() {
	var left atomic.Int64
	left.Store(int64(n))
	return func() {
		if left.Add(-1) == 0 {
			done()
		}
	}
}
