package plane

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// Catalog wraps catalog.Catalog as the state machines of the control plane's Raft groups.
type Catalog struct {
	*catalog.Catalog
	applied [catalog.MaxVnodes]applied
}

// applied holds a vnode's applied index and the tokens of its recent commands, which deduplicate retries (C2).
type applied struct {
	index  uint64
	tokens map[multiraft.Token]bool
	oldest []multiraft.Token
}

// maxTokens is the number of command tokens remembered per vnode.
const maxTokens = 4096

// NewCatalog returns an empty catalog.
func NewCatalog() *Catalog { return &Catalog{Catalog: catalog.NewCatalog(catalog.New())} }

// Index returns the index of the last entry applied to vnode v.
func (c *Catalog) Index(v catalog.Vnode) uint64 { return c.applied[v].index }

// Apply applies a committed entry. fresh is false if the entry is a duplicate or not a command. If skipCompare
// is set, grants and rolls bypass their compare-and-set check.
func (c *Catalog) Apply(v catalog.Vnode, e *multiraft.Entry, skipCompare bool) (res catalog.Result, fresh bool, err error) {
	a := &c.applied[v]
	a.index = e.Index
	if e.Kind != multiraft.Command || a.tokens[e.Token] {
		return res, false, nil
	}
	a.remember(e.Token)
	cmd, err := catalog.UnmarshalCommand(e.Data)
	if err != nil {
		panic(err)
	}
	if skipCompare {
		cmd = c.bypassCompare(cmd)
	}
	res, err = c.Catalog.Apply(v, cmd)
	return res, true, err
}

func (a *applied) remember(t multiraft.Token) {
	if a.tokens == nil {
		a.tokens = map[multiraft.Token]bool{}
	}
	if len(a.oldest) == maxTokens {
		delete(a.tokens, a.oldest[0])
		a.oldest = a.oldest[1:]
	}
	a.tokens[t] = true
	a.oldest = append(a.oldest, t)
}

// bypassCompare overwrites the expected state in a Grant or Roll with the current state, so that its comparison
// always succeeds.
func (c *Catalog) bypassCompare(cmd catalog.Command) catalog.Command {
	switch cmd := cmd.(type) {
	case catalog.Grant:
		if r := c.open(cmd.Topic, cmd.Range); r != nil {
			cmd.Epoch, cmd.Version, cmd.Open = r.Epoch, r.Version, r.Open.ID
		}
		return cmd
	case catalog.Roll:
		if r := c.open(cmd.Topic, cmd.Range); r != nil {
			cmd.Epoch, cmd.Version, cmd.Open = r.Epoch, r.Version, r.Open.ID
		}
		return cmd
	}
	return cmd
}

func (c *Catalog) open(topic ident.TopicID, id ident.RangeID) *catalog.Range {
	if t, ok := c.Topic(topic); ok {
		if r, ok := t.Range(id); ok && r.Open != nil {
			return r
		}
	}
	return nil
}

// Encode returns a snapshot of vnode v.
func (c *Catalog) Encode(v catalog.Vnode) []byte {
	a := &c.applied[v]
	b := binary.AppendUvarint(nil, a.index)
	b = binary.AppendUvarint(b, uint64(len(a.oldest)))
	for _, t := range a.oldest {
		b = append(b, t[:]...)
	}
	for chunk := range c.State(v).Snapshot() {
		b = binary.AppendUvarint(b, uint64(len(chunk)))
		b = append(b, chunk...)
	}
	return b
}

// restore installs a snapshot of vnode v taken at index. A newly bootstrapped root has an empty snapshot.
func (c *Catalog) restore(v catalog.Vnode, index uint64, b []byte) error {
	c.applied[v] = applied{index: index}
	if len(b) == 0 {
		return nil
	}
	number := func() uint64 {
		v, n := binary.Uvarint(b)
		b = b[n:]
		return v
	}
	number() // skip the index
	for range number() {
		c.applied[v].remember(multiraft.Token(b[:16]))
		b = b[16:]
	}
	var err error
	l := catalog.NewLoader()
	for len(b) > 0 {
		n := number()
		err = errors.Join(err, l.Add(slices.Clone(b[:n])))
		b = b[n:]
	}
	if err != nil {
		return err
	}
	state, err := l.State()
	if err == nil {
		c.Restore(state)
	}
	return err
}
