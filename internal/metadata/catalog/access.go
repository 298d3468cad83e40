package catalog

import (
	"bytes"
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
	"github.com/quirelog/quire/status"
)

// Limits on access-control entries.
const (
	// MaxAccess is the maximum number of access entries in a catalog.
	MaxAccess = 20_000
	// MaxAccessValue limits the size of one entry's value, and MaxAccessBytes the total size of all values.
	MaxAccessValue = 32 << 10
	MaxAccessBytes = 64 << 20
)

// Access is an access-control entry. Its value is opaque to the catalog; package acl encodes and decodes it.
// Like Topic, it is immutable.
type Access struct {
	Name  string
	Value []byte
}

// PutAccess creates or replaces an access-control entry, or deletes it if the value is empty. Token is the
// idempotency token. The Before field must equal the Token of the latest PutAccess on any entry, so that any
// concurrent access change causes a conflict. That is needed because whether one identity may lose a permission
// can depend on which other identities hold it.
type PutAccess struct {
	Entry         Access
	Before, Token ident.Incarnation
}

// Access returns the access entries and the token of the last change.
func (s *State) Access() (AccessList, ident.Incarnation) { return s.access, s.accessToken }

func (c PutAccess) apply(s *State) (Result, error) {
	if err := c.Entry.check(); err != nil {
		return Result{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if c.Token.IsZero() || c.Token == c.Before {
		return Result{}, fmt.Errorf("%w: the ACL update's idempotency token %v must be nonzero and differ from that of the previous update, %v", ErrMalformed, c.Token, c.Before)
	}
	remove := len(c.Entry.Value) == 0
	switch {
	case s.accessToken == c.Token:
		return Result{Repeated: true}, nil
	case s.accessToken != c.Before:
		return Result{}, fmt.Errorf("%w: cannot update the ACL: its latest change has ID %v, but the request expected %v", ErrConflict, s.accessToken, c.Before)
	case !remove && s.access.len >= MaxAccess && s.access.Get(c.Entry.Name) == nil:
		return Result{}, status.New(status.LimitReached, "reached the limit of %d ACL entries", s.access.len)
	case !remove && s.access.bytes+len(c.Entry.Value) > MaxAccessBytes:
		return Result{}, status.New(status.LimitReached, "ACL entries would exceed the total size limit of %d MiB", MaxAccessBytes>>20)
	}
	s.outdateFinal(c)
	if s.accessToken = c.Token; remove {
		s.access = s.access.Without(c.Entry.Name)
	} else {
		s.access = s.access.with(&c.Entry)
	}
	return Result{}, nil
}

func (a *Access) check() error {
	if a.Name == "" || len(a.Name) > 2*MaxNamePart || len(a.Value) > MaxAccessValue {
		return fmt.Errorf("ACL entry %s has an invalid size: name of %d bytes, value of %d bytes", quote(a.Name), len(a.Name), len(a.Value))
	}
	return nil
}

// checkAccess verifies that the access entries are valid, sorted and unique by name.
func (s *State) checkAccess() error {
	if s.access.len > MaxAccess || s.access.len > 0 && s.accessToken.IsZero() {
		return fmt.Errorf("the ACL has too many entries (%d, maximum %d) or lacks the idempotency token of its last update (%v)", s.access.len, MaxAccess, s.accessToken)
	}
	previous := ""
	for a := range s.access.All() {
		if err := a.check(); err != nil {
			return err
		}
		if len(a.Value) == 0 || previous >= a.Name {
			return fmt.Errorf("ACL entry %s has no value, or breaks the order of the entries, which must be sorted by name without duplicates", quote(a.Name))
		}
		previous = a.Name
	}
	return nil
}

func accessToPB(a *Access) *pb.Access { return &pb.Access{Name: a.Name, Value: a.Value} }

func accessFromPB(m *pb.Access) Access {
	return Access{Name: m.GetName(), Value: bytes.Clone(m.GetValue())}
}
