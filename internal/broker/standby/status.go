package standby

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Phase is how far a standby has come on its way to being a cluster.
type Phase string

const (
	// Following means that no promotion has begun.
	Following Phase = "following"
	// Claiming means that the source may have this standby's marker. The promotion can still be refused.
	Claiming Phase = "claiming"
	// Promoting means that the manifest is chosen, and the promotion can only be completed.
	Promoting Phase = "promoting"
	// Promoted means that a broker can open the directory.
	Promoted Phase = "promoted"
)

const (
	statusVersion  = 1
	maxStatusBytes = 64 << 20
)

// Status is the state of a standby, as stored in its directory.
type Status struct {
	Version int   `json:"version"`
	Phase   Phase `json:"phase"`
	// Source is the URL or path of the source, and Settings is a copy of Source.Settings.
	Source   string            `json:"source"`
	Settings map[string]string `json:"settings,omitempty"`
	// Owner is the primary's owner ID, or empty if the source holds backups.
	Owner string `json:"owner,omitempty"`
	// These record the follower's options.
	ShareBucket bool `json:"share_bucket,omitempty"`
	Partial     bool `json:"partial,omitempty"`

	// Manifest names the stored manifest. It is empty until the first copy is complete.
	Manifest string `json:"manifest,omitempty"`
	// RecoveryPoint is the time up to which the standby has all writes, except those to the topics in Stale.
	RecoveryPoint time.Time       `json:"recovery_point,omitzero"`
	Stale         []archive.Stale `json:"stale,omitempty"`
	// Final is set if the primary was read-only when it wrote the manifest.
	Final bool `json:"final,omitempty"`
	// PendingBytes is the data that remains to be copied, and Error is why the last round failed.
	PendingBytes uint64 `json:"pending_bytes,omitempty"`
	Error        string `json:"error,omitempty"`
	// Damaged is set while the directory has known damage.
	Damaged bool `json:"damaged,omitempty"`

	// Claim is the ID in the promotion's marker, and Fenced is set if the marker was written.
	Claim  string `json:"claim,omitempty"`
	Fenced bool   `json:"fenced,omitempty"`
	// Lossless is set if the promoted manifest was final and the newest.
	Lossless bool `json:"lossless,omitempty"`
	Drill    bool `json:"drill,omitempty"`
}

// Lag returns the age of the recovery point.
func (s *Status) Lag(now time.Time) time.Duration { return max(now.Sub(s.RecoveryPoint), 0) }

// ReadStatus returns the state of the standby in dir. It takes no lock. If there is none, the error matches fs.ErrNotExist.
func ReadStatus(fsys vfs.FS, dir string) (s Status, _ error) {
	path := fsys.PathJoin(dir, storage.StandbyDir, storage.StandbyFile)
	file, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, status.New(status.InvalidArgument, "%s is not a directory that `quire standby follow` has written: %w", dir, err)
	} else if err != nil {
		return s, archive.WrapOSError("read "+path, err)
	}
	defer file.Close()
	err = json.NewDecoder(io.LimitReader(file, maxStatusBytes)).Decode(&s)
	switch {
	case s.Version > statusVersion:
		return s, status.New(status.DataNewer, "%s has version %d, but this program supports up to version %d", path, s.Version, statusVersion)
	case err != nil:
		return s, status.New(status.DataCorrupt, "%s is damaged: %w", path, err)
	case s.Phase != Following && s.Phase != Claiming && s.Phase != Promoting && s.Phase != Promoted:
		return s, status.New(status.DataCorrupt, "%s has the unknown phase %.40q", path, s.Phase)
	}
	return s, nil
}
