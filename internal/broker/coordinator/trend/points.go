package trend

import (
	"cmp"

	"github.com/quirelog/quire/internal/base/ident"
)

// maxJoinedDistance is the largest distance of two points without a gap between them. A changing reader is sampled less than two
// steps apart, plus the time that the measuring takes.
const maxJoinedDistance = 3 * step

// Point is a measured or derived backlog.
type Point struct {
	Backlog
	At ident.Timestamp
	// AfterGap is set if nothing is known about the time since the previous point, or since the start of the span.
	AfterGap bool
}

// Appended counts the records that were appended to a reader's topic in consecutive intervals of equal length, the first of
// which begins at from. It returns nil if the log is unavailable.
type Appended func(from, length ident.Timestamp, intervals int) []uint64

// Points returns the backlog during the Span that ends now, oldest first. Besides the samples, it has a point for each Step of their
// quiet periods. Those are estimates unless the backlog is empty: the log does not show when retention removed records, or when a
// delayed job became due.
func Points(now ident.Timestamp, samples []Sample, isQueue bool, appended Appended) (points []Point) {
	start := now - span
	last := start
	add := func(at ident.Timestamp, b Backlog) {
		if at >= start && (len(points) == 0 || at > last) {
			points, last = append(points, Point{Backlog: b, At: at, AfterGap: at-last > maxJoinedDistance}), at
		}
	}
	for i := range samples {
		s := &samples[i]
		s.deriveEarlier(max(s.from, last), isQueue, appended, add)
		add(s.At, s.Backlog)
		s.deriveLater(start, cmp.Or(s.until, now), isQueue, appended, add)
	}
	return points
}

// deriveEarlier adds the points between from and the sample.
func (s *Sample) deriveEarlier(from ident.Timestamp, isQueue bool, appended Appended, add func(ident.Timestamp, Backlog)) {
	steps := (s.At - from) / step
	if steps <= 0 {
		return
	}
	at := s.At - steps*step
	counts := appended(at, step, int(steps))
	var later uint64
	for _, n := range counts {
		later += n
	}
	for _, n := range counts {
		b := s.Backlog
		b.Lag -= min(later, b.Lag-min(b.Leased+b.Retrying, b.Lag))
		if b.Ready -= min(later, b.Ready); isQueue && at < b.Since {
			b.Ready = 0
		}
		b.Estimated = b.Estimated || b.Lag > 0
		add(at, b)
		at, later = at+step, later-n
	}
}

// deriveLater adds the points between the sample and until, except those before start.
func (s *Sample) deriveLater(start, until ident.Timestamp, isQueue bool, appended Appended, add func(ident.Timestamp, Backlog)) {
	at := max(s.At, start)
	steps := (until - at) / step
	if steps <= 0 {
		return
	}
	counts := appended(at, step, int(steps))
	b := s.Backlog
	grow := func(n uint64) {
		if b.Lag += n; isQueue {
			b.Ready += n
		}
		b.Estimated = b.Estimated || b.Lag > 0
	}
	if at > s.At {
		before := appended(s.At, at-s.At, 1)
		if before == nil {
			return
		}
		grow(before[0])
		add(at, b)
	}
	for _, n := range counts {
		grow(n)
		at += step
		add(at, b)
	}
}
