package backup

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const (
	manifestMagic   = "QBAK"
	manifestVersion = 1
	manifestSuffix  = ".manifest"
	// maxManifest is the size of the largest manifest that is read, enough for about ten million segments.
	maxManifest = 1 << 30
	// nameLayout is the time format of a backup's name.
	nameLayout = "2006-01-02T150405Z"
)

// Summary is the metadata of a backup.
type Summary struct {
	// Name is the manifest's file name without its suffix.
	Name string `json:"-"`
	// Began and Ended bracket the final copy. Each topic is captured as it was at some moment between them.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`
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
}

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

// stored returns g truncated to the part that the backup has, and the number of missing records.
func (a *Summary) stored(g *catalog.SealedSegment) (*catalog.SealedSegment, uint64) {
	for _, l := range a.Lost {
		if l.Segment == g.ID {
			short := *g
			short.End, short.Digest = l.End, l.Digest
			return &short, l.Records
		}
	}
	return g, 0
}

// encodeManifest serializes a backup's summary and catalog.
func encodeManifest(a *Summary, state *catalog.State) ([]byte, error) {
	about, err := json.Marshal(a)
	if err != nil {
		return nil, err
	}
	b := append([]byte(manifestMagic), 0, 0, 0, 0)
	binary.LittleEndian.PutUint32(b[4:], manifestVersion)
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
	if v := binary.LittleEndian.Uint32(b[len(manifestMagic):]); v != manifestVersion {
		return a, nil, status.New(status.DataNewer, "manifest has version %d, but this program supports version %d", v, manifestVersion)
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
	state, err = loadState(parts[1:])
	return a, state, err
}

func loadState(chunks [][]byte) (*catalog.State, error) {
	l := catalog.NewLoader()
	for _, c := range chunks {
		if err := l.Add(c); err != nil {
			return nil, err
		}
	}
	return l.State()
}

// names returns the names of the backups, oldest first.
func (d *Dir) names() ([]string, error) {
	files, err := d.fs.List(d.at(manifestDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, wrapOSError("list the backups in "+d.path, err)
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
func (d *Dir) load(name string) (Summary, *catalog.State, error) {
	path := d.at(manifestDir, name+manifestSuffix)
	b, err := d.readFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Summary{}, nil, status.New(status.InvalidArgument,
			"%s has no backup %q; `quire backup list` shows the available backups", d.path, name)
	}
	if err != nil {
		return Summary{}, nil, wrapOSError("read "+path, err)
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

func (d *Dir) readFile(path string) ([]byte, error) {
	f, err := d.fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxManifest+1))
	if err == nil && len(b) > maxManifest {
		err = status.New(status.DataCorrupt, "%s exceeds %d bytes", path, maxManifest)
	}
	return b, err
}

// save writes the manifest, which commits the backup.
func (d *Dir) save(a *Summary, state *catalog.State) error {
	b, err := encodeManifest(a, state)
	if err != nil {
		return err
	}
	return d.write(manifestDir, a.Name+manifestSuffix, func(f vfs.File) error {
		_, err := f.Write(b)
		return err
	})
}

// List returns the backups, oldest first, and a Problem for each manifest that cannot be read.
func (d *Dir) List() (list []Summary, bad []Problem, err error) {
	names, err := d.names()
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		a, _, err := d.load(name)
		if err != nil {
			bad = append(bad, Problem{Backup: name, Err: err})
			continue
		}
		list = append(list, a)
	}
	return list, bad, nil
}

// pick loads the named backup, or the newest if name is empty.
func (d *Dir) pick(name string) (Summary, *catalog.State, error) {
	if name == "" {
		names, err := d.names()
		if err != nil {
			return Summary{}, nil, err
		}
		if len(names) == 0 {
			return Summary{}, nil, d.errNoBackups()
		}
		name = names[len(names)-1]
	}
	return d.load(name)
}

func (d *Dir) errNoBackups() error {
	return status.New(status.InvalidArgument,
		"%s has no finished backup; if one was interrupted, run `quire backup create` to resume it", d.path)
}
