package storage

import (
	"fmt"
	"log/slog"
	"time"
)

// Config holds the settings of a store. A zero field selects the default.
type Config struct {
	// JournalFileBytes is the size of a journal file. It must be a multiple of 4 KiB between 64 KiB and 1 GiB.
	// The first file is half this size, and further files are created on demand. Default 32 MiB.
	JournalFileBytes int64
	// JournalFiles is the maximum number of journal files, from 1 to 16. When all are full, appends wait for a
	// checkpoint. Default 4.
	JournalFiles int
	// RoundBytes limits the total size of the batches in one group commit, although a group commit always takes
	// at least one batch. Default 8 MiB, minimum 64 KiB.
	RoundBytes int
	// DirectBytes is the size from which a segment's writes in one group commit bypass the journal. They are written in
	// the background and made durable by syncing the segment file. Default 128 KiB; see
	// docs/internals/decisions/006-one-journal-with-serial-group-commits.md.
	DirectBytes int
	// MarkInterval is the longest time before the journal records that earlier writes are durable. Recovery
	// needs that record to tell corruption from a write torn by a crash. For data synced directly to a segment
	// file, the journal records the synced length. Data in the journal is known to be durable once any later
	// group commit follows it. Default 100 ms.
	MarkInterval time.Duration
	// MarkBytes limits how much data may be synced directly to segment files before the journal records that it
	// is durable. Default 64 MiB.
	MarkBytes int64
	// QueueBytes limits the bytes queued for writing. It is enforced by [Store.CheckQueueSpace]. Default 256
	// MiB.
	QueueBytes int64
	// TailCacheBytes is the size of the cache of recent batches that serves tailing readers. All segments share
	// it. It also limits the batches whose write to a segment file is deferred. Default 64 MiB.
	TailCacheBytes int64
	// OpenFiles limits how many segment files are kept open while idle. Default 4,096, minimum 16, capped at
	// FileLimit.
	OpenFiles int
	// FileLimit limits the open segment files, including dirty files whose data is durable only in the journal.
	// At the limit, dirty files are synced so that they can be closed. The default is half the process's
	// descriptor limit, which leaves the rest for connections. Minimum 16.
	FileLimit int
	// SyncWorkers is the number of segment files that a checkpoint, the interval syncs or Open sync concurrently, which
	// lets one disk flush cover several files. Default 8.
	SyncWorkers int
	// VerifyBytes limits how much data Open reads to verify segments. Open verifies whole segments as long as
	// they fit, and leaves the rest to scrubs and reads. Default 128 MiB; a negative value disables
	// verification.
	VerifyBytes int64
	// MinFreeBytes is the free disk space below which ordinary appends are rejected with disk_full. Default
	// 64 MiB; a negative value disables the check.
	MinFreeBytes int64
	// BallastReserve sets the size of the file that reserves space for when the disk is full: the file is this
	// much larger than the journal's capacity. Default 16 MiB; a negative value disables it and the reserve file.
	BallastReserve int64
	// Observer receives the store's metrics events. It may be nil.
	Observer Observer
	// Log receives log messages. If nil, they are discarded.
	Log *slog.Logger
}

// Observer receives metrics events from a store. Its methods are called from the store's goroutines and must
// return quickly.
type Observer interface {
	// Round reports a completed group commit: its appends and bytes, how long the oldest append was queued, and
	// how long the commit took.
	Round(RoundStats)
	// Synced reports one fsync or fdatasync of a file.
	Synced(kind SyncKind, took time.Duration)
	// Limit reports that a limit was hit: "queue_bytes", "journal_files",
	// "disk_full", "open_files", "memory".
	Limit(name string)
}

// RoundStats describes one group commit, or one large write that was committed beside the group commits.
type RoundStats struct {
	Appends int
	Bytes   int
	Journal bool
	Direct  int
	Queued  time.Duration
	Took    time.Duration
}

// count adds an op to the statistics of a commit that began at the given time.
func (r *RoundStats) count(o *op, began time.Time) {
	if o.kind == opAppend {
		r.Appends++
		r.Bytes += len(o.batch)
		r.Queued = max(r.Queued, began.Sub(o.at))
	}
}

// SyncKind identifies the purpose of a sync.
type SyncKind uint8

// The kinds of syncs.
const (
	SyncJournal SyncKind = iota
	SyncDirect
	SyncCheckpoint
	SyncMeta
)

func (k SyncKind) String() string {
	return [...]string{"journal", "direct", "checkpoint", "meta"}[k]
}

const (
	blockSize = 4096
	// minJournalFileBytes is the minimum size of a journal file.
	minJournalFileBytes = 64 << 10
)

func (c Config) withDefaults() (Config, error) {
	def := func(v *int64, d int64) {
		if *v == 0 {
			*v = d
		}
	}
	defInt := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	def(&c.JournalFileBytes, 32<<20)
	defInt(&c.JournalFiles, 4)
	defInt(&c.RoundBytes, 8<<20)
	defInt(&c.DirectBytes, 128<<10)
	def(&c.MarkBytes, 64<<20)
	def(&c.QueueBytes, 256<<20)
	def(&c.TailCacheBytes, 64<<20)
	defInt(&c.FileLimit, max(ProcessFiles()/2, 16))
	defInt(&c.OpenFiles, 4096)
	c.OpenFiles = min(c.OpenFiles, c.FileLimit)
	defInt(&c.SyncWorkers, 8)
	def(&c.VerifyBytes, 128<<20)
	def(&c.MinFreeBytes, 64<<20)
	def(&c.BallastReserve, 16<<20)
	if c.MarkInterval == 0 {
		c.MarkInterval = 100 * time.Millisecond
	}
	if c.Observer == nil {
		c.Observer = nopObserver{}
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	switch {
	case c.JournalFileBytes < minJournalFileBytes || c.JournalFileBytes > 1<<30 || c.JournalFileBytes%blockSize != 0:
		return c, fmt.Errorf("journal file size must be a multiple of %d between 64 KiB and 1 GiB, got %d", blockSize, c.JournalFileBytes)
	case c.JournalFiles < 1 || c.JournalFiles > 16:
		return c, fmt.Errorf("journal file count must be between 1 and 16, got %d", c.JournalFiles)
	case c.RoundBytes < 64<<10:
		return c, fmt.Errorf("group commit size must be at least 64 KiB, got %d", c.RoundBytes)
	case c.SyncWorkers < 1 || c.SyncWorkers > 64:
		return c, fmt.Errorf("sync worker count must be between 1 and 64, got %d", c.SyncWorkers)
	case c.OpenFiles < 16:
		return c, fmt.Errorf("open segment file limit must be at least 16, got %d (process limit %d)", c.OpenFiles, c.FileLimit)
	}
	return c, nil
}

type nopObserver struct{}

func (nopObserver) Round(RoundStats)               {}
func (nopObserver) Synced(SyncKind, time.Duration) {}
func (nopObserver) Limit(string)                   {}
