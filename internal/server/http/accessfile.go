package httpfront

import (
	"cmp"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

var (
	accessFile = mediaType{"application/yaml", "Tenants, roles and identities, as `quire access export` prints them."}

	exportAccessRoute = route{serve: (*request).exportAccess, responseBodies: []any{accessFile}}
	applyAccessRoute  = route{
		serve: (*request).applyAccess, requestBodies: []any{accessFile}, responseBodies: []any{view.AccessPlan{}},
		query: []param{
			{name: "dry-run", description: "return the changes without making them"},
			{name: "prune", description: "delete the entries that the file does not list"},
			{name: "plan", description: "the plan of a dry run; the request fails unless it makes the same changes"},
		},
	}
)

func (q *request) exportAccess() error {
	res, err := q.session.Admin().AccessFile(q.Context(), &quirev1.AccessFileRequest{}, nil)
	if err != nil {
		return err
	}
	q.w.Header().Set("Content-Type", accessFile.contentType)
	q.w.Header().Set("Cache-Control", "no-store")
	_, _ = q.w.Write(res.File) // fails only if the client has disconnected
	return nil
}

func (q *request) applyAccess() error {
	if err := q.session.Authorize(api.ApplyAccess.Permission, ""); err != nil { // before reserving memory for the body
		return err
	}
	dryRun, dryRunErr := q.flag("dry-run")
	prune, err := q.flag("prune")
	if err = cmp.Or(dryRunErr, err); err != nil {
		return err
	}
	file, release, err := q.readBody(api.MaxAccessFileBytes)
	if status.CodeOf(err) == status.RecordTooLarge {
		return status.New(status.RecordTooLarge, "an access file must be at most %d bytes: split it", api.MaxAccessFileBytes)
	} else if err != nil {
		return err
	}
	defer release()
	req := &quirev1.AccessFileRequest{Apply: true, DryRun: dryRun, Prune: prune, Plan: q.query.Get("plan")}
	res, err := q.session.Admin().AccessFile(q.Context(), req, file)
	if err != nil {
		return err
	}
	return q.writeJSON(view.AccessPlanOf(res, !dryRun))
}
