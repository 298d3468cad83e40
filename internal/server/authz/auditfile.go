package authz

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
)

// auditFile is the destination of the audit log: a regular file that is rotated at MaxAudit bytes, or a stream such as
// a named pipe or /dev/stdout.
type auditFile struct {
	path   string
	log    *slog.Logger
	stream bool

	// outdated is set if the path must be opened again before the next write.
	outdated atomic.Bool

	mu     sync.Mutex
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

// reopen closes the file and opens its path again. If a write is in progress, which may be stalled, it leaves that to
// the next write. So does a failure, which that write reports.
func (f *auditFile) reopen() {
	if f.stream {
		return
	}
	if f.outdated.Store(true); f.mu.TryLock() {
		defer f.mu.Unlock()
		if f.file != nil {
			_ = f.prepare(0)
		}
	}
}

func (f *auditFile) close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.closeLocked()
}

func (f *auditFile) closeLocked() error {
	file := f.file
	if file == nil {
		return nil
	}
	f.file = nil
	return file.Close()
}

// Write appends one line. It logs the first of consecutive failures.
func (f *auditFile) Write(line []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.append(line)
	if err != nil && !f.failed {
		f.log.Error("failed to write audit log", "file", f.path, "err", err)
	}
	if f.failed = err != nil; f.failed {
		return 0, err
	}
	return len(line), nil
}

// prepare opens, reopens or rotates the file as needed for a write of n bytes.
func (f *auditFile) prepare(n int) error {
	if f.outdated.Swap(false) {
		if err := errors.Join(f.closeLocked(), f.open()); err != nil {
			f.size = 0 // the path no longer names the file that had this size
			return err
		}
	}
	if !f.stream && f.size+int64(n) > MaxAudit {
		if err := f.closeLocked(); err != nil {
			return err
		}
		if err := os.Rename(f.path, f.path+".1"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if f.file == nil {
		return f.open()
	}
	return nil
}

func (f *auditFile) append(line []byte) error {
	if err := f.prepare(len(line)); err != nil {
		return err
	}
	n, err := f.file.Write(line)
	// After a failed write, as on a full disk, truncate the partial line. Count the bytes only if they remain in
	// the file.
	if err == nil || f.file.Truncate(f.size) != nil {
		f.size += int64(n)
	}
	return err
}
