package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ApplyOptions controls [Admin.ApplyAccess].
type ApplyOptions struct {
	// DryRun returns the changes without making them.
	DryRun bool
	// Prune deletes the tenants, roles and identities that the file does not list.
	Prune bool
	// Plan, if not empty, is the [AccessPlan.ID] that an earlier dry run returned. The call then fails with
	// [github.com/quirelog/quire/status.ConditionFailed] unless it would make the same changes as that dry run.
	Plan string
}

// AccessPlan lists the changes that an access file makes.
type AccessPlan struct {
	// ID is a fingerprint of the listed changes. Pass it as [ApplyOptions.Plan] to apply exactly those changes.
	ID      string
	Changes []AccessChange
	// Unlisted holds a deletion for each tenant, role or identity that exists but is not in the file. The
	// deletions are made only with [ApplyOptions.Prune].
	Unlisted []AccessChange
}

// AccessChange is the change of one tenant, role or identity.
type AccessChange struct {
	// Action is "create", "update" or "delete", and Kind is "tenant", "role" or "identity".
	Action, Kind, Name string
	// Details has a line for each value that is added or removed, such as "+ allow read:orders".
	Details []string
}

// ExportAccess returns the tenants, shares, quotas, roles and identities as a YAML file without tokens. The same
// configuration always yields the same bytes. A tenant's administrator gets only that tenant.
func (a *Admin) ExportAccess(ctx context.Context) ([]byte, error) {
	var m quirev1.AccessFileResponse
	err := a.c.request(ctx, &quirev1.AccessFileRequest{}, &m, "exporting the access rules")
	return m.File, err
}

// ApplyAccess creates or updates the tenants, roles and identities listed in an access file, which has the
// format of [Admin.ExportAccess]. Existing identities keep their tokens. A new identity has no token until
// [Admin.Grant] issues one.
//
// If any part of the file is invalid, nothing changes and the error names the line. The entries are stored one
// at a time, so after any other failure, apply the file again.
func (a *Admin) ApplyAccess(ctx context.Context, file []byte, opts ApplyOptions) (AccessPlan, error) {
	var m quirev1.AccessFileResponse
	call := newCall(&quirev1.AccessFileRequest{Apply: true, DryRun: opts.DryRun, Prune: opts.Prune, Plan: opts.Plan}, &m, "applying the access file")
	call.payload = file
	_, err := a.c.do(ctx, call)
	return AccessPlan{ID: m.Plan, Changes: accessChanges(m.Changes), Unlisted: accessChanges(m.Unlisted)}, err
}

func accessChanges(list []*quirev1.AccessChange) (changes []AccessChange) {
	for _, c := range list {
		changes = append(changes, AccessChange{c.Action, c.Kind, c.Name, c.Details})
	}
	return changes
}
