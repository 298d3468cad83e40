// Package trend keeps the last hour of the backlog of the groups and queues that a broker coordinates, in memory.
//
// A reader (a group or queue) is measured only after its stored state has changed, at most once per Step. While the state does
// not change, its backlog grows by exactly the records that are appended to its topic, and the log tells when those arrived. One
// sample therefore describes a quiet period of any length, and an idle or abandoned reader costs nothing.
//
// The package has no clock and does no I/O.
package trend

import (
	"maps"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// Step is the shortest time between two recorded samples of a reader, and Span the time that they cover.
	Step = 30 * time.Second
	Span = time.Hour

	span = ident.Timestamp(Span / time.Microsecond)
	step = ident.Timestamp(Step / time.Microsecond)
	// maxSamples leaves room for the sample before the span, whose quiet period may reach into it.
	maxSamples = int(Span/Step) + 2
	// SeriesBytes is the most memory that the samples of one reader in one topic use, with the reader's name.
	SeriesBytes = int64(maxSamples)*int64(unsafe.Sizeof(Sample{})) + 768
)

// Backlog is a measurement of a reader. Only a queue has more than Lag.
type Backlog struct {
	Lag, Ready, Leased, Retrying uint64
	// Since is when the oldest ready or leased job became due, or 0.
	Since     ident.Timestamp
	Estimated bool
}

// Sample is the backlog at a time.
type Sample struct {
	Backlog
	At ident.Timestamp
	// The reader's state did not change between from and until, which include At. until is 0 if it has not changed since.
	from, until ident.Timestamp
}

// series holds the samples of a reader in one topic, oldest first. Only a Kafka group has several.
type series struct {
	topic   ident.TopicID
	samples []Sample
}

// track is what a Recorder knows about one reader.
type track struct {
	// version is the version of the state as this broker last read or wrote it, and changed is when it last changed.
	version string
	changed ident.Timestamp
	// due is set from a change until the measurement that follows it begins.
	due bool
	// used is the time of the last change or query.
	used   ident.Timestamp
	series []series
}

// slots returns how much of the recorder's capacity t uses.
func (t *track) slots() int { return max(len(t.series), 1) }

// endQuiet ends the quiet period of the latest samples at the given time, or at their own if that is later.
func (t *track) endQuiet(at ident.Timestamp) {
	for _, s := range t.series {
		if last := &s.samples[len(s.samples)-1]; last.until == 0 {
			last.until = max(at, last.At)
		}
	}
}

// Recorder holds the samples of a limited number of readers, by the key of their state. It is safe for concurrent use.
//
// When it is full, a reader that has been neither changed nor queried for a Span gives way. If there is none, further readers are
// not recorded until somebody queries them. Replacing active readers instead would leave all of them with a fragment.
type Recorder struct {
	capacity int

	mu     sync.Mutex
	tracks map[string]*track
	slots  int
	due    []string
	// nextToVerify is the key with which NextToVerify continues.
	nextToVerify string
	// fullUntil is the earliest time at which a track can give way, and limited is when a reader was last left out or displaced.
	fullUntil, limited ident.Timestamp
}

// NewRecorder returns a recorder that uses at most the given memory, but has room for at least one series.
func NewRecorder(bytes int64) *Recorder {
	return &Recorder{capacity: int(max(bytes/SeriesBytes, 1)), tracks: map[string]*track{}}
}

// Bytes returns the memory that is reserved for the recorded readers.
func (r *Recorder) Bytes() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(r.slots) * SeriesBytes
}

// Loaded notes that this broker has read a reader's state in order to coordinate it. version is empty for a new reader.
func (r *Recorder) Loaded(now ident.Timestamp, key []byte, version string, written ident.Timestamp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if version == "" {
		r.remove(string(key)) // the samples are from a deleted reader with the same name
		written = now
	}
	if t := r.track(now, key); t != nil && (t.version != version || version == "") {
		t.endQuiet(0) // another broker has written the state, and may have done so at any time
		t.version, t.changed = version, written
	}
}

// Rewritten notes a write that has left a reader's backlog as it was.
func (r *Recorder) Rewritten(key []byte, version string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tracks[string(key)]; t != nil {
		t.version = version
	}
}

// Changed notes a change of a reader's state. version is empty if the change is not in the value that Loaded reports. It
// reports whether the reader has become due.
func (r *Recorder) Changed(now ident.Timestamp, key []byte, version string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.track(now, key)
	if t == nil {
		return false
	}
	if t.changed, t.used = now, now; version != "" {
		t.version = version
	}
	if t.due {
		return false
	}
	t.endQuiet(now)
	t.due, r.due = true, append(r.due, string(key))
	return true
}

// Forget drops the samples of a deleted reader.
func (r *Recorder) Forget(key []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remove(string(key))
}

// TakeDue returns the keys of the readers that have changed since the last call. The caller must measure each and call Add.
func (r *Recorder) TakeDue() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := r.due
	for _, key := range due {
		r.tracks[key].due = false
	}
	r.due = nil
	return due
}

// NextToVerify returns the keys of up to n readers, going through all of them in turn. The caller must Forget those that no longer
// exist, because a reader can be deleted on another broker, or while it is not loaded.
func (r *Recorder) NextToVerify(n int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := slices.Sorted(maps.Keys(r.tracks))
	if len(keys) <= n {
		return keys
	}
	i, _ := slices.BinarySearch(keys, r.nextToVerify)
	keys = slices.Concat(keys[i:], keys[:i])
	r.nextToVerify = keys[n]
	return keys[:n]
}

// Add records the result of a measurement that began at the given time.
func (r *Recorder) Add(began ident.Timestamp, key []byte, topic ident.TopicID, b Backlog) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tracks[string(key)]; t != nil {
		r.add(t, topic, t.sampleOf(began, b))
	}
}

// sampleOf returns the sample for a measurement that began at the given time. It may lack the changes since then.
func (t *track) sampleOf(began ident.Timestamp, b Backlog) Sample {
	if t.changed > began || t.due {
		return Sample{Backlog: b, At: began, from: began, until: began}
	}
	return Sample{Backlog: b, At: began, from: t.changed}
}

func (r *Recorder) add(t *track, topic ident.TopicID, s Sample) {
	i := t.find(topic)
	if i < 0 {
		if len(t.series) > 0 {
			if !r.makeRoom(s.At, t, false) {
				return
			}
			r.slots++
		}
		i, t.series = len(t.series), append(t.series, series{topic: topic})
	}
	t.series[i].samples = appendSample(t.series[i].samples, s)
}

func (t *track) find(topic ident.TopicID) int {
	return slices.IndexFunc(t.series, func(s series) bool { return s.topic == topic })
}

// appendSample adds a sample, in place of an earlier one from the same quiet period. The capacity never exceeds maxSamples.
func appendSample(list []Sample, s Sample) []Sample {
	n := len(list)
	switch {
	case n > 0 && s.At < list[n-1].At: // overtaken by a concurrent measurement
		return list
	case n > 0 && list[n-1].until == 0:
		list = list[:n-1]
	case n == maxSamples:
		list = slices.Delete(list, 0, 1)
	case n == cap(list):
		list = append(make([]Sample, 0, min(2*n+1, maxSamples)), list...)
	}
	return append(list, s)
}

// Query returns the samples of a reader in a topic. current is a measurement that began at now, or nil if that has failed. From
// now on the reader is recorded, if necessary in place of another. limited reports whether any reader went unrecorded during the
// last Span.
func (r *Recorder) Query(now ident.Timestamp, key []byte, topic ident.TopicID, current *Backlog) (list []Sample, limited bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.tracks[string(key)]
	if t == nil || len(t.series) > 0 && t.find(topic) < 0 {
		r.makeRoom(now, t, true)
	}
	if t = r.track(now, key); t == nil {
		return nil, true
	}
	t.used = now
	var s Sample
	if current != nil {
		// A changing reader is recorded when it is due, so that frequent queries cannot displace its older samples.
		if s = t.sampleOf(now, *current); s.until == 0 {
			r.add(t, topic, s)
		}
	}
	if i := t.find(topic); i >= 0 {
		list = slices.Clone(t.series[i].samples)
	}
	if current != nil && (len(list) == 0 || list[len(list)-1].At < now) {
		list = append(list, s)
	}
	return list, r.limited > 0 && now-r.limited < span
}

// track returns the track of a reader, which it creates if there is room, and otherwise nil.
func (r *Recorder) track(now ident.Timestamp, key []byte) *track {
	t := r.tracks[string(key)]
	if t == nil && r.makeRoom(now, nil, false) {
		t = &track{changed: now, used: now}
		r.tracks[string(key)] = t
		r.slots++
	}
	return t
}

// makeRoom reports whether a slot is free, after it has removed the least recently used track other than keep if necessary.
// Without force, it removes none that has been used within the Span.
func (r *Recorder) makeRoom(now ident.Timestamp, keep *track, force bool) bool {
	if r.slots < r.capacity {
		return true
	}
	if force || now >= r.fullUntil {
		key, used := "", now
		for k, t := range r.tracks {
			if t != keep && (key == "" || t.used < used || t.used == used && k < key) {
				key, used = k, t.used
			}
		}
		if r.fullUntil = used + span; force || now >= r.fullUntil {
			r.remove(key)
		}
	}
	if now < r.fullUntil {
		r.limited = now
	}
	return r.slots < r.capacity
}

func (r *Recorder) remove(key string) {
	if t := r.tracks[key]; t != nil {
		delete(r.tracks, key)
		r.slots -= t.slots()
		r.due = slices.DeleteFunc(r.due, func(k string) bool { return k == key })
	}
}
