package redisstream

import "slices"

// MaxDelivered limits the entries that are delivered to a consumer at once, so that their IDs fit into one record.
const MaxDelivered = 10_000

const errGroupExists Error = "BUSYGROUP Consumer Group name already exists"

// Member names a consumer, which need not exist, of a group, which must exist.
type Member struct{ Group, Consumer string }

// CreateGroup implements XGROUP CREATE; see Group for last and read. A full stream accepts its first group, which may be
// needed to drain it.
func (c *Commands) CreateGroup(name string, last ID, read int64) error {
	if c.Group(name) != nil {
		return errGroupExists
	}
	if len(c.groups) > 0 {
		if err := c.checkMemory(); err != nil {
			return err
		}
	}
	c.Writer.Emit(SetGroup(name, last, read))
	return nil
}

// SeekGroup implements XGROUP SETID for a group that exists.
func (c *Commands) SeekGroup(name string, last ID, read int64) {
	c.Writer.Emit(SetGroup(name, last, read))
}

// DestroyGroup implements XGROUP DESTROY, and reports whether the group existed.
func (c *Commands) DestroyGroup(name string) bool {
	if c.Group(name) == nil {
		return false
	}
	c.Writer.Emit(DropGroup(name))
	return true
}

// CreateConsumer implements XGROUP CREATECONSUMER, and reports whether the consumer is new.
func (c *Commands) CreateConsumer(m Member) (created bool, err error) {
	if c.Group(m.Group).Consumer(m.Consumer) != nil {
		return false, nil
	}
	if err := c.checkMemory(); err != nil {
		return false, err
	}
	c.Writer.Emit(AddConsumer(m.Group, m.Consumer, c.Now))
	return true, nil
}

// DeleteConsumer implements XGROUP DELCONSUMER, and returns the number of entries that were pending for the consumer.
func (c *Commands) DeleteConsumer(m Member) (pending int) {
	if consumer := c.Group(m.Group).Consumer(m.Consumer); consumer != nil {
		pending = consumer.Pending
		c.Writer.Emit(DropConsumer(m.Group, m.Consumer))
	}
	return pending
}

// touch updates a consumer's last-seen time in memory, or creates the consumer if it does not exist.
func (c *Commands) touch(m Member) {
	if consumer := c.Group(m.Group).Consumer(m.Consumer); consumer != nil {
		consumer.Seen = c.Now
		return
	}
	c.Writer.Emit(AddConsumer(m.Group, m.Consumer, c.Now))
}

// Acknowledge implements XACK for a group that exists, and returns the number of entries that were pending. It modifies
// list.
func (c *Commands) Acknowledge(group string, list []ID) int {
	g := c.Group(group)
	slices.SortFunc(list, ID.Compare)
	list = slices.DeleteFunc(slices.Compact(list), func(id ID) bool { return g.Pending(id) == nil })
	if len(list) > 0 {
		c.Writer.Emit(Acknowledge(group, list))
	}
	return len(list)
}

// CheckPendingLimit returns an error if no more entries may become pending in g, because the stream is full. A short
// pending list may still grow, because otherwise consumers could not drain the stream.
func (c *Commands) CheckPendingLimit(g *Group) error {
	if g.PendingLen() < MaxDelivered {
		return nil
	}
	return c.checkMemory()
}

// Deliver records an XREADGROUP of new entries. list holds the entries after Group.Last that the consumer receives, at
// most MaxDelivered and possibly none. With noAck they do not become pending.
func (c *Commands) Deliver(m Member, list []ID, noAck bool) {
	if len(list) == 0 {
		c.touch(m)
		return
	}
	c.Writer.Emit(Deliver(m.Group, m.Consumer, c.Now, list, !noAck))
}

// SelectPending offers take the consumer's pending entries that follow an ID, with a nil Entry if one was deleted from
// the stream, until more is false. It returns the argument for Redeliver. As in Redis, only entries that still exist
// count as delivered again.
func (c *Commands) SelectPending(m Member, after ID, take func(ID, *Entry) (taken, more bool)) (claims []Claim) {
	from, ok := after.Next()
	if !ok {
		return nil
	}
	c.Group(m.Group).EachPending(from, MaxID, func(id ID, p *Pending) bool {
		if p.Consumer != m.Consumer {
			return true
		}
		e := c.Entry(id)
		taken, more := take(id, e)
		if taken && e != nil {
			claims = append(claims, Claim{ID: id, Count: p.Count + 1})
		}
		return more
	})
	return claims
}

// Redeliver records an XREADGROUP of the consumer's own pending entries.
func (c *Commands) Redeliver(m Member, claims []Claim) {
	c.touch(m)
	for part := range slices.Chunk(claims, MaxDelivered) {
		c.Writer.Emit(Assign(m.Group, m.Consumer, c.Now, part))
	}
}
