package redis

// compiledFactor is the approximate ratio of a compiled script's memory to the length of its source.
const compiledFactor = 32

// scriptChanges holds the uncommitted changes that a MULTI/EXEC block has made to the script cache. The transaction
// sees them at once, and other clients see them only after the commit.
type scriptChanges struct {
	flushed bool
	added   scriptCache
}

func (c *scriptChanges) applyTo(cache *scriptCache) {
	if c.flushed {
		cache.flush()
	}
	c.added.copyTo(cache)
}

// scriptChanges returns the uncommitted script changes of the command's MULTI/EXEC block. It returns nil outside such a
// block, where commands change the tenant's script cache directly.
func (k *call) scriptChanges() *scriptChanges {
	if k.txn == nil {
		return nil
	}
	return k.txn.scripts
}

func (k *call) findScript(sha []byte) *script {
	if changes := k.scriptChanges(); changes != nil {
		if s := changes.added.find(sha); s != nil || changes.flushed {
			return s
		}
	}
	return k.conn.scripts().find(sha)
}

func (k *call) addScript(s *script, loaded bool) {
	if changes := k.scriptChanges(); changes != nil {
		changes.added.add(s, loaded)
	} else {
		k.conn.scripts().add(s, loaded)
	}
}

func (k *call) flushScripts() {
	if changes := k.scriptChanges(); changes != nil {
		*changes = scriptChanges{flushed: true}
	} else {
		k.conn.scripts().flush()
	}
}
