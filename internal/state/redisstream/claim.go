package redisstream

// ClaimOptions are the options of XCLAIM and XAUTOCLAIM. Times are in Unix milliseconds.
type ClaimOptions struct {
	// Member is the new owner of the claimed entries.
	Member
	// MinIdle is how many milliseconds must have passed since an entry's last delivery.
	MinIdle int64
	// Force also claims entries that are not pending. JustID does not count the claim as a delivery.
	Force, JustID bool
	// Delivered is the delivery time to set on claimed entries. The current time replaces one that is negative or in
	// the future.
	Delivered int64
	// RetryCount is the delivery count to set on claimed entries, unless it is negative.
	RetryCount int64
	// LastID advances the group's last delivered ID, if it is higher.
	LastID ID
}

// Claimer collects the changes of one XCLAIM or XAUTOCLAIM. Only Finish emits them, so that a command whose reply does
// not fit has no effect.
type Claimer struct {
	commands *Commands
	opts     ClaimOptions
	group    *Group
	gone     []ID
	claims   []Claim
	// counts holds the new delivery count of each claimed entry, which a command may list more than once.
	counts map[ID]int64
}

// BeginClaim starts a claim in a group that exists.
func (c *Commands) BeginClaim(o ClaimOptions) Claimer {
	if o.Delivered < 0 || o.Delivered > c.Now {
		o.Delivered = c.Now
	}
	return Claimer{commands: c, opts: o, group: c.Group(o.Group)}
}

// Claimed returns the number of successful claims so far.
func (c *Claimer) Claimed() int { return len(c.claims) }

// Gone returns the pending entries that were found to be deleted from the stream. Finish acknowledges them.
func (c *Claimer) Gone() []ID { return c.gone }

// Claim claims an entry and returns it. It returns nil if the entry does not exist, is not pending, or has not been idle
// for long enough.
func (c *Claimer) Claim(id ID) *Entry {
	e, p, o := c.commands.Entry(id), c.group.Pending(id), &c.opts
	if count, again := c.counts[id]; again {
		p = &Pending{Delivered: o.Delivered, Count: count}
	}
	switch {
	case e == nil && p != nil:
		c.gone = append(c.gone, id)
		return nil
	case e == nil, p == nil && !o.Force, p != nil && p.Idle(c.commands.Now) < o.MinIdle:
		return nil
	}
	count := int64(1) // the delivery count if Force makes the entry pending
	if p != nil {
		count = p.Count
	}
	if o.RetryCount >= 0 {
		count = o.RetryCount
	} else if !o.JustID {
		count++
	}
	if c.counts == nil {
		c.counts = map[ID]int64{}
	}
	c.claims, c.counts[id] = append(c.claims, Claim{ID: id, Count: count}), count
	return e
}

// Scan implements XAUTOCLAIM. It examines up to ten times count pending entries, starting at from, and calls claimed for
// each one that it claims. It stops once count entries, or MaxDelivered, are claimed or gone, and before an entry for
// which hasRoom returns false. It returns the ID at which to continue, or zero at the end of the list.
func (c *Claimer) Scan(from ID, count int64, hasRoom func(*Entry) bool, claimed func(ID, *Entry)) (next ID) {
	attempts, limit := 10*count, int(min(count, MaxDelivered))
	c.group.EachPending(from, MaxID, func(id ID, _ *Pending) bool {
		if attempts == 0 || len(c.claims)+len(c.gone) == limit || !hasRoom(c.commands.Entry(id)) {
			next = id
			return false
		}
		attempts--
		if e := c.Claim(id); e != nil {
			claimed(id, e)
		}
		return true
	})
	return next
}

// Finish emits the changes.
func (c *Claimer) Finish() {
	w, o := c.commands.Writer, &c.opts
	if o.LastID.Compare(c.group.Last) > 0 {
		w.Emit(SetGroup(o.Group, o.LastID, c.group.Read))
	}
	if len(c.gone) > 0 {
		w.Emit(Acknowledge(o.Group, c.gone))
	}
	if len(c.claims) == 0 {
		c.commands.touch(o.Member)
		return
	}
	w.Emit(Activate(o.Group, o.Consumer, c.commands.Now))
	w.Emit(Assign(o.Group, o.Consumer, o.Delivered, c.claims))
}
