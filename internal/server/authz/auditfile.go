package authz

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
)

// auditFile is the destination of the audit log: a regular file that is rotated at MaxAudit bytes, or a stream such as
// a named pipe or /dev/stdout. It is not safe for concurrent use.
type auditFile struct {
	path   string
	log    *slog.Logger
	stream bool

	file   *os.File // nil until the next write opens it
	size   int64
	failed bool
}

func openAuditFile(path string, log *slog.Logger) (*auditFile, error) {
	info, err := os.Stat(path)
	f := &auditFile{path: path, log: log, stream: err == nil && !info.Mode().IsRegular()}
	if f.stream && info.Mode()&fs.ModeNamedPipe != 0 {
		return f, nil // opening a pipe waits for its reader, so leave that to the first write
	}
	return f, f.open()
}

func (f *auditFile) open() error {
	file, err := os.OpenFile(f.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	f.file, f.size = file, info.Size()
	return nil
}

func (f *auditFile) close() error {
	file := f.file
	if file == nil {
		return nil
	}
	f.file = nil
	return file.Close()
}

// Write appends one line. It logs the first of consecutive failures.
func (f *auditFile) Write(line []byte) (int, error) {
	err := f.append(line)
	if err != nil && !f.failed {
		f.log.Error("failed to write audit log", "file", f.path, "err", err)
	}
	if f.failed = err != nil; f.failed {
		return 0, err
	}
	return len(line), nil
}

func (f *auditFile) append(line []byte) error {
	if !f.stream && f.size+int64(len(line)) > MaxAudit {
		if err := f.close(); err != nil {
			return err
		}
		if err := os.Rename(f.path, f.path+".1"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if f.file == nil {
		if err := f.open(); err != nil {
			return err
		}
	}
	n, err := f.file.Write(line)
	// After a failed write, as on a full disk, truncate the partial line. Count the bytes only if they remain in
	// the file.
	if err == nil || f.file.Truncate(f.size) != nil {
		f.size += int64(n)
	}
	return err
}
