package faultfs

import "fmt"

// Kind is the kind of an operation.
type Kind uint8

// The kinds of operations. Create and all later kinds can affect the state after a crash.
const (
	Open Kind = iota
	List
	Stat
	Read
	Close
	Usage
	Lock
	Create
	Link
	Remove
	Rename
	Mkdir
	Write
	Preallocate
	Sync
	SyncData
	SyncTo
	SyncDir
)

var kindNames = [...]string{
	"open", "list", "stat", "read", "close", "usage", "lock", "create", "link", "remove", "rename",
	"mkdir", "write", "preallocate", "sync", "syncdata", "syncto", "syncdir",
}

func (k Kind) String() string { return kindNames[k] }

// Changes reports whether operations of this kind can affect the state after a crash.
func (k Kind) Changes() bool { return k >= Create }

// IsSync reports whether the operation is a kind of sync.
func (k Kind) IsSync() bool { return k >= Sync }

// Op describes a file system operation. An Injector receives it before it takes effect.
type Op struct {
	// N is the index among all operations, and Change is the index among those that can modify the disk. For a
	// read-only operation, Change is the index of the next modifying one.
	N, Change int64
	Kind      Kind
	// Path is the name under which the file was opened. To is the new name in a link or rename.
	Path, To string
	// Offset and Len are the byte range of a read, write or preallocation.
	Offset int64
	Len    int64
}

func (o Op) String() string {
	s := fmt.Sprintf("#%d %s %s", o.Change, o.Kind, o.Path)
	switch o.Kind {
	case Read, Write, Preallocate, SyncTo:
		s += fmt.Sprintf(" [%d,+%d)", o.Offset, o.Len)
	case Link, Rename:
		s += " -> " + o.To
	}
	return s
}

// Fault describes the failure to inject into one operation. The zero Fault injects nothing.
type Fault struct {
	// Err is the error to return, such as syscall.EIO, syscall.ENOSPC, syscall.EINTR or io.ErrShortWrite.
	// Unless Done is set, the operation has no effect, with three exceptions: a write stores Bytes bytes, a
	// read returns Bytes bytes, and a sync that fails with anything but EINTR marks dirty sectors clean without
	// storing them.
	Err error
	// Bytes is the number of bytes that a failed read or write transfers.
	Bytes int
	// Done makes the operation take full effect even though it returns Err.
	Done bool
	// Crash halts the simulated machine instead of performing the operation.
	Crash bool
}

// Injector chooses the fault for an operation. It is called with the file system locked, so it must be quick
// and must not use the file system.
type Injector func(Op) Fault

// admit numbers an operation and returns its injected fault, or ErrCrashed if the machine has halted. The
// caller must hold f.mu.
func (f *FS) admit(op *Op) (Fault, error) {
	if f.frozen {
		return Fault{}, ErrCrashed
	}
	op.N, op.Change = f.ops, f.changes
	var fault Fault
	if f.inject != nil {
		fault = f.inject(*op)
	}
	if fault.Crash || op.Kind.Changes() && op.Change == f.crashAt {
		f.frozen = true
		f.trace(*op, ErrCrashed)
		return Fault{}, ErrCrashed
	}
	f.ops++
	if op.Kind.Changes() {
		f.changes++
	}
	return fault, nil
}

func (f *FS) trace(op Op, err error) {
	if f.cfg.Trace != nil {
		f.cfg.Trace(op, err)
	}
}

// do runs an all-or-nothing operation, subject to fault injection.
func (f *FS) do(op Op, effect func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	fault, err := f.admit(&op)
	if err != nil {
		return wrap(op, err)
	}
	if fault.Err == nil || fault.Done {
		err = effect()
	}
	if err == nil {
		err = fault.Err
	}
	f.trace(op, err)
	return wrap(op, err)
}
