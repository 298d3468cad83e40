package redis

// compiledFactor is about how many times more memory a compiled script takes than its text.
const compiledFactor = 32

// scriptChanges holds what the commands between MULTI and EXEC have done to the script cache. The transaction sees
// these changes at once, and other clients when it has committed.
type scriptChanges struct {
	flushed bool
	added   scriptCache
}

func (c *scriptChanges) applyTo(cache *scriptCache) {
	if c.flushed {
		cache.flush()
	}
	for _, s := range c.added.loaded {
		cache.add(s, true)
	}
	for _, s := range c.added.evaluated {
		cache.add(s, false)
	}
}

// scriptChanges returns nil if the command changes the tenant's cache directly.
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
	return k.conn.db.scripts.find(sha)
}

func (k *call) addScript(s *script, loaded bool) {
	if changes := k.scriptChanges(); changes != nil {
		changes.added.add(s, loaded)
	} else {
		k.conn.db.scripts.add(s, loaded)
	}
}

func (k *call) flushScripts() {
	if changes := k.scriptChanges(); changes != nil {
		*changes = scriptChanges{flushed: true}
	} else {
		k.conn.db.scripts.flush()
	}
}
