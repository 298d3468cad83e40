package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/accessfile"
	"github.com/quirelog/quire/status"
)

// MaxAccessFileBytes limits the size of an access file.
const MaxAccessFileBytes = accessfile.MaxBytes

// The operations on access files.
var (
	ExportAccess = &Operation{
		Permission: MayManageAccess, Frame: wire.TypeAccessFileRequest,
		Route: "GET /v1/access/file", Summary: "Export the tenants, shares, roles and identities as YAML, without tokens",
	}
	ApplyAccess = &Operation{
		Permission: MayManageAccess, Audit: "apply access file", Frame: wire.TypeAccessFileRequest,
		Route: "PUT /v1/access/file", Summary: "Make the tenants, shares, roles and identities match a YAML file",
	}
)

// AccessFile exports, as YAML, the tenants, roles and identities that the client administers. If q.Apply is
// set, it applies the given file instead. A dry run is audited only if it is refused.
func (a Admin) AccessFile(ctx context.Context, q *quirev1.AccessFileRequest, file []byte) (*quirev1.AccessFileResponse, error) {
	if err := a.s.Authorize(MayManageAccess, ""); err != nil {
		return nil, err
	}
	if !q.Apply {
		exported, err := a.s.login.ExportAccessFile(ctx)
		return &quirev1.AccessFileResponse{File: exported}, err
	}
	res, err := a.s.login.ApplyAccessFile(ctx, q, file)
	if q.DryRun && status.CodeOf(err) != status.NotPermitted {
		return res, err
	}
	return res, a.s.login.Audit(ApplyAccess.Audit, res.GetPlan(), err)
}
