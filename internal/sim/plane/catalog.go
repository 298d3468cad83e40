package plane

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/ident"
)

// Catalog is the catalog as the state machines of the control plane's groups.
type Catalog struct {
	*catalog.Catalog
	applied [catalog.MaxVnodes]applied
}

// applied is how far a vnode is, with the tokens of its last commands (C2).
type applied struct {
	index  uint64
	tokens map[consensus.Token]bool
	oldest []consensus.Token
}

// maxTokens bounds the tokens that are remembered.
const maxTokens = 4096

// NewCatalog is that before the first command.
func NewCatalog() *Catalog { return &Catalog{Catalog: catalog.NewCatalog(catalog.New())} }

// Index is that of the last entry that a vnode has applied.
func (c *Catalog) Index(v catalog.Vnode) uint64 { return c.applied[v].index }

// Apply carries out an entry. It is not fresh if it was applied before. With agree a command compares
// nothing.
func (c *Catalog) Apply(v catalog.Vnode, e *consensus.Entry, agree bool) (res catalog.Result, fresh bool, err error) {
	a := &c.applied[v]
	a.index = e.Index
	if e.Kind != consensus.Command || a.tokens[e.Token] {
		return res, false, nil
	}
	a.remember(e.Token)
	cmd, err := catalog.UnmarshalCommand(e.Data)
	if err != nil {
		panic(err)
	}
	if agree {
		cmd = c.agree(cmd)
	}
	res, err = c.Catalog.Apply(v, cmd)
	return res, true, err
}

func (a *applied) remember(t consensus.Token) {
	if a.tokens == nil {
		a.tokens = map[consensus.Token]bool{}
	}
	if len(a.oldest) == maxTokens {
		delete(a.tokens, a.oldest[0])
		a.oldest = a.oldest[1:]
	}
	a.tokens[t] = true
	a.oldest = append(a.oldest, t)
}

// agree is a command that has what is there when it is applied.
func (c *Catalog) agree(cmd catalog.Command) catalog.Command {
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

// Encode is a vnode as a snapshot.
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

// restore takes over the snapshot of a vnode at an index. That of a root which was just founded is empty.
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
	number() // the index
	for range number() {
		c.applied[v].remember(consensus.Token(b[:16]))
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
