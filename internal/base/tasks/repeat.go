package tasks

import "time"

// RepeatDuring runs wait, and calls f after each interval until wait has returned.
func RepeatDuring(interval time.Duration, f, wait func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		wait()
	}()
	for {
		select {
		case <-done:
			return
		case <-time.After(interval):
			f()
		}
	}
}
