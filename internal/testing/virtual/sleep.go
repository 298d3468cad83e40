// Package virtual lets time pass in a test that runs under testing/synctest.
package virtual

import (
	"testing/synctest"
	"time"
)

// Sleep advances the clock by d, and then waits for the background work that is due at that instant.
//
// A broker's tickers have round periods, so time.Sleep often wakes a test together with one of them, and the test's
// next step races with the tick. Call Sleep only from the test's own goroutine: concurrent calls panic.
func Sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
