package demo

import (
	"testing"
	"time"
)

func TestEventsAreJSONAndSomeAlertsFail(t *testing.T) {
	events, err := loadEvents()
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"id":"NN524900","magnitude":1.27,"depth_km":12.31,"latitude":37.4485,"longitude":-115.9455,` +
		`"network":"NN","occurred":"2016-01-01T00:30:58.02Z"}`
	if got := string(events[1].encoded); got != want {
		t.Errorf("second event is %s, want %s", got, want)
	}
	// The demo writes 20 alerts a second, and a newcomer should see every reason within half a minute.
	reasons, alerts := map[string]int{}, 0
	for i := 0; alerts < 600; i++ {
		if e := &events[i]; e.Magnitude >= 4.5 {
			alerts++
			reasons[e.failure()]++
		}
	}
	if len(reasons) != 4 || reasons[""] < 500 {
		t.Errorf("outcomes of the first alerts: %v, want mostly successes and three reasons", reasons)
	}
}

func TestSlowGroupFallsBehindAndCatchesUp(t *testing.T) {
	lag, largest := 0.0, 0.0
	for elapsed := time.Duration(0); elapsed < ratePeriod; elapsed += time.Second {
		rate := writeRate(elapsed)
		if rate < minRate || rate > maxRate {
			t.Fatalf("rate after %s is %.0f, want %d to %d", elapsed, rate, minRate, maxRate)
		}
		lag = max(lag+rate-slowRate, 0)
		largest = max(largest, lag)
	}
	if largest < 10_000 || lag > 0 {
		t.Errorf("lag peaks at %.0f and ends at %.0f, want at least 10000 and 0", largest, lag)
	}
}
