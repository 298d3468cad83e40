package archive

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const (
	manifestMagic = "QBAK"
	// A manifest is written with the lowest format version that can describe its backup, so that older releases can
	// still read backups in a directory.
	versionFiles   = 1
	versionPieces  = 2
	manifestSuffix = ".manifest"
	// maxManifest is the size of the largest manifest that is read, enough for about ten million segments.
	maxManifest = 1 << 30
	// nameLayout is the time format of a backup's name.
	nameLayout = "2006-01-02T150405Z"
)

// Summary is the metadata of a backup.
type Summary struct {
	// Name is the manifest's file name without its suffix.
	Name string `json:"-"`
	// Began is the moment that the backup restores to, and Ended is when it was complete. Unless Cut is set, each topic
	// is captured as it was at some moment between them.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`
	// Cut is set if all topics, except those in Stale, are captured as of one moment.
	Cut bool `json:"cut,omitempty"`
	// Final is set if the cluster was read-only, and the backup has every write that it has acknowledged or still can.
	Final bool `json:"final,omitempty"`
	// Stale lists the topics that were unavailable at that moment.
	Stale []Stale `json:"stale,omitempty"`
	// Cluster is the cluster's ID, or empty for a single-node broker. Stores lists the store IDs of its nodes.
	Cluster string   `json:"cluster,omitempty"`
	Stores  []string `json:"stores"`
	// Topics counts only user topics. Segments, Records and Bytes include internal topics.
	Topics   int    `json:"topics"`
	Segments int    `json:"segments"`
	Records  uint64 `json:"records"`
	Bytes    uint64 `json:"bytes"`
	// Without lists the topics that were omitted.
	Without []string `json:"without,omitempty"`
	// Lost lists the segments whose tail no broker had.
	Lost []Lost `json:"lost,omitempty"`
	// Access holds the tenants, roles and identities, and the encrypted secrets. It is nil if the broker could not
	// export them.
	Access *acl.Export `json:"access,omitempty"`
	// Bucket is set only in a recovery manifest. It is the location of the tiered segments, which the manifest refers
	// to instead of copying them.
	Bucket string `json:"bucket,omitempty"`
	// Pieces lists the objects that hold each copied segment. It is nil for a backup that was written to a directory.
	Pieces map[ident.SegmentID][]piece `json:"pieces,omitzero"`
}

// Stale describes a topic that a backup has only in an older state.
type Stale struct {
	Topic string `json:"topic"`
	// AsOf is the last moment at which the whole topic could be copied, or zero if no earlier backup has it.
	AsOf time.Time `json:"as_of,omitzero"`
	// Reason is the error that kept the topic from being copied.
	Reason string `json:"reason,omitempty"`
}

// Partial reports whether the backup lacks the recent records of some topics.
func (a *Summary) Partial() bool { return len(a.Stale) > 0 }

// Lost describes a segment of which only a prefix could be copied.
type Lost struct {
	Topic   string          `json:"topic"`
	Segment ident.SegmentID `json:"segment"`
	// End is the offset at which the copied part of the segment ends, and Digest is the running checksum at
	// that offset. Records is the number of missing records.
	End     ident.Offset `json:"end"`
	Digest  uint64       `json:"digest"`
	Records uint64       `json:"records"`
}

// stored returns the part of g that the backup has.
func (a *Summary) stored(g *catalog.SealedSegment) storedSegment {
	s := storedSegment{SealedSegment: g, pieces: a.Pieces[g.ID], tiered: a.Bucket != "" && g.Object.Committed()}
	for _, l := range a.Lost {
		if l.Segment == g.ID && (!s.tiered || g.Object.Lost.Records > 0) {
			short := *g
			short.End, short.Digest = l.End, l.Digest
			s.SealedSegment, s.lost = &short, l.Records
		}
	}
	return s
}

func (a *Summary) version() uint32 {
	if a.Pieces == nil && a.Bucket == "" {
		return versionFiles
	}
	return versionPieces
}

// encodeManifest serializes a backup's summary and catalog.
func encodeManifest(a *Summary, state *catalog.State) ([]byte, error) {
	about, err := json.Marshal(a)
	if err != nil {
		return nil, err
	}
	b := append([]byte(manifestMagic), 0, 0, 0, 0)
	binary.LittleEndian.PutUint32(b[4:], a.version())
	b = appendPart(b, about)
	for chunk := range state.Snapshot() {
		b = appendPart(b, chunk)
	}
	b = binary.LittleEndian.AppendUint32(b, 0)
	return binary.LittleEndian.AppendUint64(b, xxh3.Hash(b)), nil
}

func appendPart(b, part []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(part))), part...)
}

// decodeManifest verifies and parses the output of encodeManifest.
func decodeManifest(b []byte) (a Summary, state *catalog.State, err error) {
	head := len(manifestMagic) + 4
	if len(b) < head+4+8 || string(b[:len(manifestMagic)]) != manifestMagic {
		return a, nil, errors.New("manifest is truncated or has an invalid header")
	}
	if v := binary.LittleEndian.Uint32(b[len(manifestMagic):]); v != versionFiles && v != versionPieces {
		return a, nil, status.New(status.DataNewer, "manifest has version %d, but this program supports up to version %d", v, versionPieces)
	}
	body, sum := b[:len(b)-8], binary.LittleEndian.Uint64(b[len(b)-8:])
	if xxh3.Hash(body) != sum {
		return a, nil, errors.New("manifest checksum mismatch: the file is truncated or was modified")
	}
	var parts [][]byte
	for rest := body[head:]; ; {
		if len(rest) < 4 {
			return a, nil, errors.New("manifest is truncated within a section")
		}
		n := binary.LittleEndian.Uint32(rest)
		if rest = rest[4:]; n == 0 && len(rest) == 0 {
			break
		}
		if n == 0 || uint64(n) > uint64(len(rest)) {
			return a, nil, errors.New("manifest has a section with an invalid length")
		}
		parts, rest = append(parts, rest[:n]), rest[n:]
	}
	if len(parts) == 0 {
		return a, nil, errors.New("manifest is empty")
	}
	if err := json.Unmarshal(parts[0], &a); err != nil {
		return a, nil, err
	}
	state, err = LoadState(parts[1:])
	return a, state, err
}

// LoadState decodes the chunks of a catalog snapshot.
func LoadState(chunks [][]byte) (*catalog.State, error) {
	l := catalog.NewLoader()
	for _, c := range chunks {
		if err := l.Add(c); err != nil {
			return nil, err
		}
	}
	return l.State()
}

// names returns the names of the backups, oldest first.
func (d *Repository) names(ctx context.Context) ([]string, error) {
	files, err := d.files.list(ctx, manifestDir)
	if err != nil {
		return nil, WrapOSError("list the backups in "+d.String(), err)
	}
	var names []string
	for _, file := range files {
		if name, ok := strings.CutSuffix(file, manifestSuffix); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// load reads the manifest of the named backup.
func (d *Repository) load(ctx context.Context, name string) (Summary, *catalog.State, error) {
	path := d.files.locate(manifestDir, name+manifestSuffix)
	b, err := d.files.readFile(ctx, manifestDir, name+manifestSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return Summary{}, nil, status.New(status.InvalidArgument,
			"%s has no backup %q; `quire backup list` shows the available backups", d, name)
	}
	if err != nil {
		return Summary{}, nil, WrapOSError("read "+path, err)
	}
	a, state, err := decodeManifest(b)
	if status.CodeOf(err) == status.DataNewer {
		return a, nil, status.New(status.DataNewer, "%s: %w", path, err)
	}
	if err != nil {
		return a, nil, status.New(status.DataCorrupt, "%s: %w", path, err)
	}
	a.Name = name
	return a, state, nil
}

func errTooLarge(path string) error {
	return status.New(status.DataCorrupt, "%s exceeds %d bytes", path, maxManifest)
}

// save writes the manifest, which commits the backup.
func (d *Repository) save(ctx context.Context, a *Summary, state *catalog.State) error {
	b, err := encodeManifest(a, state)
	if err != nil {
		return err
	}
	return d.files.writeFile(ctx, manifestDir, a.Name+manifestSuffix, b)
}

// List returns the backups, oldest first, and a Problem for each manifest that cannot be read.
func (d *Repository) List(ctx context.Context) (list []Summary, bad []Problem, err error) {
	names, err := d.names(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		a, _, err := d.load(ctx, name)
		if IsBucketError(err) || ctx.Err() != nil {
			return nil, nil, err
		}
		if err != nil {
			bad = append(bad, Problem{Backup: name, Err: err})
			continue
		}
		list = append(list, a)
	}
	return list, bad, nil
}

// Load reads the named backup, or the newest if name is empty.
func (d *Repository) Load(ctx context.Context, name string) (Summary, *catalog.State, error) {
	if name == "" {
		names, err := d.names(ctx)
		if err != nil {
			return Summary{}, nil, err
		}
		if len(names) == 0 {
			return Summary{}, nil, d.errNoBackups()
		}
		name = names[len(names)-1]
	}
	return d.load(ctx, name)
}

func (d *Repository) errNoBackups() error {
	return status.New(status.InvalidArgument,
		"%s has no finished backup; if one was interrupted, run `quire backup create` to resume it", d)
}
