package kafkaimport

import (
	"bytes"
	"encoding/json"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/status"
)

// RejectFile keeps the records that Quire cannot store, as JSON lines. A record is synced before the checkpoint passes it,
// so a killed run may leave it in the file twice.
type RejectFile struct{ file *os.File }

// OpenRejectFile opens a file for appending, and creates it if necessary.
func OpenRejectFile(path string) (*RejectFile, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, status.New(status.UsageError, "cannot open the file for rejected records: %w", err)
	}
	return &RejectFile{file}, nil
}

// Close closes the file, which is already synced.
func (f *RejectFile) Close() { _ = f.file.Close() }

type reject struct {
	*kgo.Record
	reason error
}

// rejectLine is the JSON form of a reject. Bytes are in base64, and null stays null.
type rejectLine struct {
	Topic     string         `json:"topic"`
	Partition int32          `json:"partition"`
	Offset    int64          `json:"offset"`
	Reason    string         `json:"reason"`
	Timestamp int64          `json:"timestamp_ms"`
	Key       []byte         `json:"key"`
	Value     []byte         `json:"value"`
	Headers   []rejectHeader `json:"headers"`
}

type rejectHeader struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
}

func (f *RejectFile) add(topic string, rejects []reject) error {
	var lines bytes.Buffer
	if f.endsInPartialLine() {
		lines.WriteByte('\n')
	}
	for _, r := range rejects {
		line := rejectLine{topic, r.Partition, r.Offset, r.reason.Error(), r.Timestamp.UnixMilli(), r.Key, r.Value, []rejectHeader{}}
		for _, h := range r.Headers {
			line.Headers = append(line.Headers, rejectHeader{[]byte(h.Key), h.Value})
		}
		if err := json.NewEncoder(&lines).Encode(line); err != nil {
			return err
		}
	}
	if _, err := f.file.Write(lines.Bytes()); err != nil {
		return err
	}
	return f.file.Sync()
}

// endsInPartialLine reports whether a run was killed while it wrote.
func (f *RejectFile) endsInPartialLine() bool {
	info, err := f.file.Stat()
	if err != nil || info.Size() == 0 {
		return false
	}
	var last [1]byte
	_, err = f.file.ReadAt(last[:], info.Size()-1)
	return err != nil || last[0] != '\n'
}
