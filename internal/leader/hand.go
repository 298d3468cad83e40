package leader

import (
	"errors"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/status"
)

// Append appends what a client of this node wants appended, or keeps it until there is a
// leader, or says why neither.
func (r *Range) Append(a Append) error {
	if r.ended != nil {
		return r.ended
	}
	return r.take(a)
}

// Take appends for another node, if this one is the leader or is to become it.
func (r *Range) Take(a Append) error {
	if r.ended != nil || r.log.State() == quorum.Idle && r.Leader() != r.cfg.Self.Store {
		return ErrNotLeader
	}
	return r.take(a)
}

// ErrNotLeader refuses what only the leader of a range can do. Another node looks again who that
// is.
var ErrNotLeader = status.New(status.Unavailable, "this broker is not the leader of the range")

func (r *Range) take(a Append) error {
	if err := r.cfg.World.Room(len(a.Batch)); err != nil {
		return err
	}
	if err := r.roomForKey(&a); err != nil {
		return err
	}
	if r.open && r.hand(&a) {
		return nil
	}
	return r.wait(a)
}

// roomForKey refuses an append that may bring a new key when there is no memory for it.
func (r *Range) roomForKey(a *Append) error {
	if r.keys == nil || a.Fences {
		return nil
	}
	err := r.cfg.World.RoomForKeys()
	if w := a.Write; err != nil && w != nil && (w.Change == KeyDelete || r.keys.Latest(w.Key).Version != (keytable.Version{})) {
		return nil
	}
	return err
}

// hand gives an append to the log, or answers it. It says false if the log takes
// nothing now, and the append is to wait.
func (r *Range) hand(a *Append) bool {
	tail := r.log.Tail()
	at := max(r.cfg.World.Now(), tail.LastTime)
	if r.snapshot.due(&tail) {
		if err := r.writeSnapshot(at); err != nil {
			return r.turnedAway(a, err)
		}
	}
	if a.Fences {
		return r.fence(a, at)
	}
	byID, answered := r.deduplicate(a, at)
	if !answered {
		a, answered = r.repeats(a, at)
	}
	if answered {
		return true
	}
	if refused := r.judgeCondition(a.condition); refused != nil {
		err := r.deny(a, Result{}, refused, at)
		return err == nil || r.turnedAway(a, err)
	}
	var res Result
	if a.Write != nil {
		var err error
		if res, answered, err = r.prepare(a, byID, at); answered || err != nil {
			return answered || r.turnedAway(a, err)
		}
	}
	// The version of the last record.
	res.Version = keytable.Version{Epoch: r.log.Epoch(), Offset: r.log.Tail().End + ident.Offset(a.Records) - 1}
	base, err := r.put(a.Batch, a.Records, at, pending{a: *a, at: at, res: res})
	if err != nil {
		return r.turnedAway(a, err)
	}
	if r.first == 0 {
		r.first = at
	}
	if r.producers == nil {
		return true // the log is read again, and has it
	}
	r.producers.Remember(a.messages, r.log.Epoch(), base, at)
	if byID {
		r.producers.RememberKeyWrite(a.Write.ID, producers.Place{Epoch: r.log.Epoch(), Offset: base, AppendTime: at, Sum: res.Sum})
	} else if a.numbered != nil {
		r.accept(a.numbered, base, at)
	}
	if r.producers != nil { // after the IDs are stored, so that the write which evicts some is told too
		r.pending[len(r.pending)-1].res.ShortWindow = r.shortWindow(a, at)
	}
	if r.log.Tail().Bytes >= r.snapshot.bytes+r.rollBytes() {
		r.Succeed(Full)
	}
	return true
}

// put hands a batch to the log, and says where it begins.
func (r *Range) put(b []byte, records int, at ident.Timestamp, p pending) (ident.Offset, error) {
	base := r.log.Tail().End
	p.token, p.end = r.token+1, base+ident.Offset(records)
	if err := r.log.Append(at, p.token, b); err != nil {
		return base, err
	}
	r.token++
	r.addPending(&p)
	if r.keys != nil {
		if err := r.keys.append(r.cfg.Maps, b); err != nil {
			r.cfg.World.Fault("the keys of a range are read again", err)
			r.readAgain()
		}
	}
	r.end = p.end
	return base, nil
}

// control appends records of the broker's own, in one batch. Nobody waits for them: what
// rests on them comes behind them in the log.
func (r *Range) control(at ident.Timestamp, p pending, records ...*batch.Record) error {
	b := batch.NewBuilder(batch.Options{Kind: batch.Control})
	for _, rec := range records {
		rec.Time = at
		if err := b.Add(rec); err != nil {
			return err
		}
	}
	p.at = at
	if _, err := r.put(b.Finish(), len(records), at, p); err != nil {
		return err
	}
	if r.producers == nil {
		return quorum.ErrFrozen // the log is read again
	}
	return nil
}

// AppendOwn appends a batch of the broker's own, and has done called when it is committed
// or is not known to be. The range serves.
func (r *Range) AppendOwn(b []byte, records int, done func(error)) error {
	at, tail := r.now(), r.log.Tail()
	if r.snapshot.due(&tail) {
		if err := r.writeSnapshot(at); err != nil {
			return err
		}
	}
	if _, err := r.put(b, records, at, pending{a: r.own(done), at: at}); err != nil {
		return err
	}
	if r.log.Tail().Bytes >= r.rollBytes() {
		r.Succeed(Full)
	}
	return nil
}

// turnedAway answers an append that the log did not take, unless it is to wait.
func (r *Range) turnedAway(a *Append, err error) bool {
	switch {
	case errors.Is(err, quorum.ErrFrozen), errors.Is(err, quorum.ErrNotLeader):
		return false
	case errors.Is(err, quorum.ErrNoRoom):
		err = r.noRoom()
	case errors.Is(err, quorum.ErrOverloaded):
		r.cfg.World.Limit("uncommitted_bytes")
		err = status.New(status.Overloaded, "too much waits for the replicas of the range: %w", err)
	case errors.Is(err, quorum.ErrFailed):
		err = r.cfg.World.Failure()
	}
	r.answer(a, Result{}, err)
	return true
}

// noRoom is why the store has refused an append: it has no space, or no more files.
func (r *Range) noRoom() error {
	if err := r.cfg.World.Refusal(); status.CodeOf(err) == status.LimitReached {
		return err
	}
	return status.New(status.DiskFull, "the disk has too little space for the append")
}

// wait keeps an append until the log takes it.
func (r *Range) wait(a Append) error {
	if !r.cfg.Waiting.take(a.Size()) {
		r.cfg.World.Limit("waiting_bytes")
		return status.New(status.Overloaded, "too many batches wait for a segment to be opened")
	}
	r.waiting = append(r.waiting, a)
	r.Find()
	return nil
}

// Wait keeps an append that had no effect elsewhere until there is another leader. It is not
// looked for at once: nobody may have taken the range over yet.
func (r *Range) Wait(a Append) error {
	switch {
	case r.ended != nil:
		return r.ended
	case r.cfg.World.Elapsed() >= a.Began.Add(Patience):
		return ErrNoLeader
	}
	r.cfg.Waiting.add(a.Size())
	r.waiting = append(r.waiting, a)
	r.work.Retry = true
	return nil
}

// leaveWaiting gives what waits, of which nothing is left.
func (r *Range) leaveWaiting() []Append {
	waiting := r.waiting
	r.waiting, r.returned = nil, 0
	for i := range waiting {
		r.cfg.Waiting.add(-waiting[i].Size())
	}
	return waiting
}

// refuseWaiting answers what waits with err.
func (r *Range) refuseWaiting(err error) {
	waiting := r.leaveWaiting()
	for i := range waiting {
		r.answer(&waiting[i], Result{}, err)
	}
}
