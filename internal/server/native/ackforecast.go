package native

// forecastPeriod is the number of commits after which an ackForecast waits for more acks than it has seen.
const forecastPeriod = 64

// ackForecast predicts whether a connection is about to send another ack, for which a commit should wait.
//
// A consumer that alternates between claims and acks follows each response with a request. One that claims ahead does not:
// it has its next job already, but sends nothing until its ack is committed. Waiting for it would add the whole linger to
// every commit. So a commit does not wait for more acks than recent commits had, except for the first one of each period,
// which finds new consumers.
type ackForecast struct {
	// responses counts those that no request has followed yet.
	responses int
	// commits counts the commits of this period. peak is the most acks in one of them, and lastPeak that of the last period.
	commits, peak, lastPeak int
}

func (f *ackForecast) onRequest()  { f.responses = max(f.responses-1, 0) }
func (f *ackForecast) onResponse() { f.responses++ }

// onCommit records a commit of n acks, and stops expecting the consumers that have missed it.
func (f *ackForecast) onCommit(n int) {
	f.responses, f.peak = 0, max(f.peak, n)
	if f.commits++; f.commits == forecastPeriod {
		f.commits, f.peak, f.lastPeak = 0, 0, f.peak
	}
}

// expectsMore reports whether a commit that has n acks of the connection should wait for another.
func (f *ackForecast) expectsMore(n int) bool {
	return f.responses > 0 && (f.commits == 0 || n < max(f.peak, f.lastPeak))
}
