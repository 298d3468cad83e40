package producers

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// An upload is a stream of records with one idempotency key. It is a producer whose ID derives from
// the key and whose sequences are line numbers, so its state does not grow with its length. Unlike
// other producers, an upload expires one duplicate window after its last use, and uploads never use
// up the slots of producers: a range with too many evicts the oldest.

const (
	// UploadSession is the session that marks a producer as an upload.
	UploadSession = math.MaxUint64 - 1
	// MaxUploads is how many uploads a range keeps within the duplicate window, if there is memory for them.
	MaxUploads = 100_000
	// anonymousLifetime is how long an upload without an idempotency key is remembered after its last use. It
	// only has to outlast the retries of a broker that forwards a batch.
	anonymousLifetime = time.Minute
	// minTrimInterval is the minimum number of new uploads between two scans for expired uploads, each of which
	// visits all producers.
	minTrimInterval = 1024
)

// UploadID returns the producer ID of the upload with an idempotency key.
func UploadID(key string) batch.ProducerID { return RandomID(digest([]byte("upload\x00" + key))) }

// AnonymousUploadID returns the producer ID of a bulk upload without an idempotency key. Such an upload still
// has sequence numbers, so that a broker can retry a batch whose outcome is unknown after a leader change. The
// bit that marks an ID as random is clear here and set by UploadID, which tells the two kinds of upload apart.
func AnonymousUploadID(random [16]byte) batch.ProducerID { return NamedID(random) }

// uploadLifetime returns how long after its last use an upload expires.
func (s *State) uploadLifetime(id batch.ProducerID) time.Duration {
	if IsRandomID(id) {
		return s.Policy.Window
	}
	return anonymousLifetime
}

// LineMessage returns the Message that a record of an upload would have had below feature level 4, where each
// line has its own message ID. Looking it up deduplicates an upload that is retried across an upgrade.
func LineMessage(key string, index int, v *batch.View) Message {
	return NewMessage(index, v.Key, digest([]byte(key+"/"+strconv.FormatUint(v.Sequence, 10))))
}

func (p *producer) isUpload() bool { return p.session == UploadSession }

// usedAt returns the last-use time to record for a producer that appends now. Renewing a bulk upload's session
// can set that time in the future, and such a time is kept.
func (p *producer) usedAt(now ident.Timestamp) ident.Timestamp {
	if p != nil && p.isUpload() {
		return max(p.last, now)
	}
	return now
}

// UploadRenewalInterval returns how often a running upload renews its session in all ranges. Without renewals,
// a range that received only the upload's early lines would expire it. A retry that lasts longer than the
// deduplication window would then append lines twice.
func UploadRenewalInterval(window time.Duration) time.Duration { return window / 4 }

// ShortUploadWindow returns the effective deduplication window for uploads if the range has evicted some early,
// and zero if the full window is still covered.
func (s *State) ShortUploadWindow(now ident.Timestamp) time.Duration {
	return shortWindow(s.messages.uploadsDroppedUntil, now, s.Policy.Window)
}

// trimUploads removes expired uploads, and the oldest ones beyond MaxUploads. It visits all producers,
// so it schedules its next run for when the uploads have grown by an eighth.
func (s *State) trimUploads(now ident.Timestamp) {
	if s.uploads == 0 {
		return
	}
	for id, p := range s.producers {
		if p.isUpload() && now >= s.expiryOf(id, p) {
			s.remove(id)
		}
	}
	s.dropOldestUploads(MaxUploads)
	s.trimAt = s.uploads + max(s.uploads/8, minTrimInterval)
}

// dropOldestUploads evicts all but the newest keep uploads, and reports whether it evicted any. Uploads that were last used at
// the same time are kept together.
func (s *State) dropOldestUploads(keep int) bool {
	if s.uploads <= keep {
		return false
	}
	times := make([]ident.Timestamp, 0, s.uploads)
	for _, p := range s.producers {
		if p.isUpload() {
			times = append(times, p.last)
		}
	}
	slices.Sort(times)
	until := times[len(times)-keep] - 1
	if until < times[0] {
		return false
	}
	s.messages.uploadsDroppedUntil = max(until, s.messages.uploadsDroppedUntil)
	for id, p := range s.producers {
		if p.isUpload() && p.last <= until {
			s.remove(id)
		}
	}
	return true
}
