package redis

import "github.com/quirelog/quire/internal/auth/quota"

// checkQuota throttles or rejects a command that exceeds the client's quota. A write is charged one record per
// key and the total size of its arguments.
func (c *conn) checkQuota(k *call) error {
	cmd, use := k.command, k.command.use()
	if c.meter.InDebt(use) {
		c.finishBefore(k)
	}
	if err := c.meter.Admit(c.s.serving, use); err != nil || use == quota.Read {
		return err
	}
	records, bytes := 1, 0
	if cmd.last < 0 {
		records = (len(k.args) - cmd.first) / cmd.step
	}
	for _, arg := range k.args[1:] {
		bytes += len(arg)
	}
	c.meter.CountWrite(records, bytes)
	switch cmd.name {
	case "append", "setrange", "getex", "persist", "expire", "pexpire", "expireat", "pexpireat":
		// These store the whole value again. The next command is admitted only after that has been charged.
		c.reads = maxRoundReads
	}
	return nil
}

// countStored charges the bytes that an operation has stored beyond those of its arguments.
func (c *conn) countStored(o *op, stored int) {
	if c.meter == nil || o.call.command.join != nil || o.call.command.use() != quota.Write {
		return
	}
	for _, arg := range o.args[1:] {
		stored -= len(arg)
	}
	if stored > 0 {
		c.meter.CountWrite(0, stored)
	}
}

// use returns the quota that the command is charged to.
func (c *command) use() quota.Use {
	switch c.name {
	case "del", "unlink", "getdel", "flushdb", "flushall", "xdel", "xtrim", "xack":
		return quota.Free
	case "xreadgroup", "xclaim", "xautoclaim":
		return quota.Read
	}
	if c.access == writes {
		return quota.Write
	}
	return quota.Read
}
