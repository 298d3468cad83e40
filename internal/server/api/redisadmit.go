package api

import (
	"cmp"
	"context"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/status"
)

// RedisAccess classifies a request on streams, channels or the whole database, to select the permission and
// quota that apply.
type RedisAccess uint8

// The kinds of RedisAccess. Requests on consumer groups are authorized like the corresponding operations of
// Groups and Queues.
const (
	RedisRead RedisAccess = iota
	RedisWrite
	RedisDelete
	// RedisJoin creates a group or a consumer.
	RedisJoin
	// RedisConsume delivers entries to a consumer.
	RedisConsume
	// RedisSettle acknowledges entries or removes a consumer.
	RedisSettle
	RedisResetGroup
	RedisDeleteGroup
)

var redisRules = [...]struct {
	needs Permission
	// legacy, if not 0, is an alternative permission that is also accepted, because earlier releases allowed
	// the request with it.
	legacy acl.Rights
	audit  string
}{
	RedisRead:        {needs: MayRead},
	RedisWrite:       {needs: MayWrite},
	RedisDelete:      {needs: MayWrite},
	RedisJoin:        {needs: MayShare, legacy: acl.Write},
	RedisConsume:     {needs: MayShare, legacy: acl.Read | acl.Write},
	RedisSettle:      {needs: MayShare, legacy: acl.Read | acl.Write},
	RedisResetGroup:  {needs: ResetGroup.Permission, legacy: acl.Read | acl.Write, audit: ResetGroup.Audit},
	RedisDeleteGroup: {needs: MayManage, legacy: acl.Read | acl.Write, audit: "delete group or queue"},
}

// authorize returns nil if the client may access topic, and otherwise audits the refusal.
func (r *Redis) authorize(a RedisAccess, topic string) error {
	if rule := &redisRules[a]; rule.legacy == 0 || !r.s.who.Allows(rule.legacy, topic) {
		return r.require(rule.needs, topic)
	}
	r.s.conn.recordUse(redisRules[a].needs, topic)
	return nil
}

// require checks a permission on a topic, like Session.Authorize. Redis clients see keys rather than topics, so
// a topic that is hidden from the client yields a permission error instead of "topic not found".
func (r *Redis) require(p Permission, topic string) error {
	if r.s.isUnrestricted() {
		r.s.conn.recordUse(p, topic)
		return nil
	}
	err := r.s.resolve(p, &topic)
	// The client has no permission at all on the topic, so the check reported it as missing.
	if err != nil && status.CodeOf(err) == status.TopicNotFound {
		return status.New(status.NotPermitted, "no permission to %s", topicRights[p].Action("this key"))
	}
	return err
}

// prepare creates the tenant's topics when a permitted request first uses one of them.
func (r *Redis) prepare(ctx context.Context, topic string) error {
	if t := &r.Topics; r.hasTopics || topic != t.Strings && topic != t.Streams && topic != t.Messages {
		return nil
	}
	err := r.store.createTopics(ctx, r.Topics)
	r.hasTopics = err == nil
	return err
}

func (r *Redis) admit(ctx context.Context, use Use) error {
	if r.s.Throttled(use) {
		r.beforeWait()
	}
	return r.s.admit(ctx, use)
}

// admitWrite checks the client's quota and charges it for a write before the write runs, so that a pipeline
// cannot queue more than the quota allows.
func (r *Redis) admitWrite(ctx context.Context, use Use, records, bytes int) error {
	err := r.admit(ctx, use)
	if err == nil {
		r.s.meter.CountWrite(records, bytes)
	}
	return err
}

// Admit checks the permission of a request on all its topics, and waits for the client's quota or rejects the
// request. A write is charged now for the size of args, and later for any additional bytes that it stores.
func (r *Redis) Admit(ctx context.Context, a RedisAccess, args [][]byte, topics ...string) error {
	for _, topic := range topics {
		if err := r.authorize(a, topic); err != nil {
			return err
		}
		if err := r.prepare(ctx, topic); err != nil {
			return err
		}
	}
	if !r.s.HasQuota() {
		return nil
	}
	switch a {
	case RedisRead:
		return r.admit(ctx, Read)
	case RedisWrite:
		return r.admitWrite(ctx, Write, 1, totalBytes(args))
	case RedisDelete:
		return r.admitWrite(ctx, Free, 1, totalBytes(args))
	case RedisConsume:
		if err := r.admit(ctx, Read); err != nil {
			return err
		}
		fallthrough
	case RedisJoin:
		// Consumer group state is stored in the topic and so needs storage. It may overdraw the storage
		// quota, so that consumers can drain a full topic.
		return r.s.meter.ReserveStorage(ctx, totalBytes(args), true)
	}
	return nil
}

func totalBytes(list [][]byte) (n int) {
	for _, b := range list {
		n += len(b)
	}
	return n
}

// KeyRequest accumulates the key operations of one request for the quota check. The zero value has no
// operations.
type KeyRequest struct {
	use            Use
	records, bytes int
	rewrites       bool
}

// NeedsAdmission reports whether the client's key operations must be checked against its permissions or quotas
// in advance. If not, the caller may skip AddKey and AdmitKeys.
func (r *Redis) NeedsAdmission() bool { return !r.s.isUnrestricted() }

// AddKey checks the permissions of w and adds it to req. anyType is set if w also applies to a stream with that key.
func (r *Redis) AddKey(ctx context.Context, req *KeyRequest, at *RedisKey, w *KeyWrite, anyType bool) error {
	if err := r.authorizeOp(at, w, anyType); err != nil {
		return err
	}
	if w.Change != KeyGet {
		*req = KeyRequest{useOf(w), req.records + 1, req.bytes + w.Size(), req.rewrites || rewritesValue(w)}
	}
	return r.prepare(ctx, cmp.Or(at.Strings, at.Streams))
}

func (r *Redis) authorizeOp(at *RedisKey, w *KeyWrite, anyType bool) error {
	return authorizeKey(w, func(p Permission) error {
		if err := r.require(p, cmp.Or(at.Strings, at.Streams)); err != nil || !anyType || at.Streams == "" {
			return err
		}
		return r.require(p, at.Streams)
	})
}

// AdmitKeys checks req against the client's write quotas and charges the size of its arguments. It returns true
// if the request may store more than that, so that its full cost is known only after it has run. The caller
// must then let it finish before checking the connection's next request.
func (r *Redis) AdmitKeys(ctx context.Context, req *KeyRequest) (last bool, err error) {
	if req.records == 0 || !r.s.HasQuota() {
		return false, nil
	}
	return req.rewrites, r.admitWrite(ctx, req.use, req.records, req.bytes)
}
