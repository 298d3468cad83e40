package redisstream

import "fmt"

// Writer receives the changes that commands make to a stream.
type Writer interface {
	// Emit applies an event to the stream, and queues it to be appended to the log.
	Emit(Event)
	// Full reports whether the stream has reached its memory limit, and returns that limit.
	Full() (limit int64, full bool)
}

// Commands implements the Redis commands that change a stream. Each command decides on events from the stream's state,
// and passes them to Writer. A command that returns an error has emitted nothing.
type Commands struct {
	*Stream
	Writer Writer
	// Now is the current Unix time in milliseconds.
	Now int64
}

// Error is the rejection of a command. Its text is the error reply that Redis sends in the same case.
type Error string

func (e Error) Error() string { return string(e) }

// The errors of commands on entries.
const (
	ErrNoStream     Error = "ERR no such key"
	errIDZero       Error = "ERR The ID specified in XADD must be greater than 0-0"
	errIDTooSmall   Error = "ERR The ID specified in XADD is equal or smaller than the target stream top item"
	errIDExhausted  Error = "ERR The stream has exhausted the last possible ID, unable to add more items"
	errSetIDDeleted Error = "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id"
	errSetIDTop     Error = "ERR The ID specified in XSETID is smaller than the target stream top item"
	errSetIDAdded   Error = "ERR The entries_added specified in XSETID is smaller than the target stream length"
)

// checkMemory returns an error if the stream must not grow.
func (c *Commands) checkMemory() error {
	if limit, full := c.Writer.Full(); full {
		return Error(fmt.Sprintf("OOM the stream's entries and pending lists have reached the memory limit of %d bytes: "+
			"trim the stream or acknowledge its pending entries", limit))
	}
	return nil
}

// AddOptions are the options of XADD.
type AddOptions struct {
	// ID is the new entry's ID. With AutoID it is instead generated from the current time, and with AutoSeq only its
	// sequence number is generated.
	ID              ID
	AutoID, AutoSeq bool
	// MustExist prevents the creation of the stream.
	MustExist bool
	Trim      TrimOptions
}

// Add implements XADD for an entry with the given field names and values. It returns false if the stream does not
// exist and must not be created. A full stream accepts an entry if that trims another.
func (c *Commands) Add(o *AddOptions, fields [][]byte) (id ID, added bool, err error) {
	if id, err = c.nextID(o); err != nil || !c.Exists && o.MustExist {
		return id, false, err
	}
	if !o.Trim.makesRoom(c.Stream) {
		if err := c.checkMemory(); err != nil {
			return id, false, err
		}
	}
	c.Writer.Emit(Add(id, AppendStrings(nil, fields...)))
	c.Trim(&o.Trim)
	return id, true, nil
}

// nextID generates or validates the ID of a new entry.
func (c *Commands) nextID(o *AddOptions) (ID, error) {
	next, more := c.Last.Next()
	switch now := (ID{Ms: uint64(c.Now)}); {
	case o.AutoID && now.Compare(c.Last) > 0:
		return now, nil
	case o.AutoID && more:
		return next, nil
	case o.AutoID:
		return ID{}, errIDExhausted
	case o.AutoSeq && o.ID.Ms == c.Last.Ms:
		if !more || next.Ms != o.ID.Ms {
			return ID{}, errIDTooSmall
		}
		return next, nil
	case !o.AutoSeq && o.ID == ID{}:
		return ID{}, errIDZero
	case !more:
		return ID{}, errIDExhausted
	case o.ID.Compare(c.Last) <= 0:
		return ID{}, errIDTooSmall
	}
	return o.ID, nil
}

// TrimOptions selects the oldest entries to remove. The zero value selects none.
type TrimOptions struct {
	// ByLength keeps the newest MaxLen entries, and ByID keeps those from MinID onwards.
	ByLength, ByID bool
	MaxLen         int64
	MinID          ID
	// Limit is the maximum number of entries to remove, or 0 for no limit.
	Limit int64
}

// makesRoom reports whether an XADD with these options removes at least one entry of s.
func (o *TrimOptions) makesRoom(s *Stream) bool {
	return o.ByLength && o.MaxLen <= int64(s.Len()) || o.ByID && s.Len() > 0 && s.First().Compare(o.MinID) < 0
}

// Trim implements XTRIM, and returns the number of entries that it removed.
func (c *Commands) Trim(o *TrimOptions) (n int64) {
	if !o.ByLength && !o.ByID {
		return 0
	}
	last, over := ID{}, int64(c.Len())-o.MaxLen
	c.Each(ID{}, MaxID, func(id ID, _ *Entry) bool {
		if o.ByLength && n >= over || o.ByID && id.Compare(o.MinID) >= 0 || o.Limit > 0 && n == o.Limit {
			return false
		}
		last = id
		n++
		return true
	})
	switch next, ok := last.Next(); {
	case n == 0:
	case ok:
		c.Writer.Emit(Trim(next))
	default:
		// The last entry to remove has the highest possible ID. A trim removes only entries below a given ID, so
		// remove this one separately.
		c.Writer.Emit(Trim(last))
		c.Writer.Emit(Remove([]ID{last}))
	}
	return n
}

// Delete implements XDEL, and returns the number of entries that it removed.
func (c *Commands) Delete(list []ID) int {
	var found []ID
	seen := map[ID]bool{}
	for _, id := range list {
		if c.Entry(id) != nil && !seen[id] {
			found, seen[id] = append(found, id), true
		}
	}
	if len(found) > 0 {
		c.Writer.Emit(Remove(found))
	}
	return len(found)
}

// SetID implements XSETID. A zero deleted and a negative added leave Stream.Deleted and Stream.Added unchanged.
func (c *Commands) SetID(last, deleted ID, added int64) error {
	top := ID{}
	c.EachReverse(ID{}, MaxID, func(id ID, _ *Entry) bool {
		top = id
		return false
	})
	switch {
	case !c.Exists:
		return ErrNoStream
	case last.Compare(c.Deleted) < 0:
		return errSetIDDeleted
	case last.Compare(top) < 0:
		return errSetIDTop
	case added >= 0 && added < int64(c.Len()):
		return errSetIDAdded
	}
	if added < 0 {
		added = int64(c.Added)
	}
	if deleted == (ID{}) {
		deleted = c.Deleted
	}
	c.Writer.Emit(SetLast(last, deleted, uint64(added)))
	return nil
}
