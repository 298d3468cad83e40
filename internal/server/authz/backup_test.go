package authz

import (
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

const createAction = quirev1.AccessRequest_ACTION_CREATE

func TestUserDefinedBackupRoleNeverGrantsBackups(t *testing.T) {
	g := open(t, newShared())
	ask(t, g, &quirev1.AccessRequest{Action: createAction, Name: "backup", Role: true, Allow: []string{"read:orders"}})
	credential := ask(t, g, &quirev1.AccessRequest{Action: createAction, Name: "archiver", Roles: []string{"backup"}}).Login
	check := func(when string) {
		t.Helper()
		_, err := g.HandleAccess(t.Context(), login(t, g, credential).Principal(), &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_EXPORT})
		if status.CodeOf(err) != status.NotPermitted {
			t.Errorf("export %s: %v", when, err)
		}
	}
	check("while the role exists")
	ask(t, g, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Name: "backup", Role: true})
	check("after the role was revoked")
}

func TestBuiltInBackupRoleIsValidated(t *testing.T) {
	g := open(t, newShared())
	ask(t, g, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"})
	ask(t, g, &quirev1.AccessRequest{Action: createAction, Name: "cron", Roles: []string{"backup"}})
	if !login(t, g, created(t, g, "cron", 0)).Principal().Backup {
		t.Error("issuing another token removed the role")
	}
	for what, q := range map[string]*quirev1.AccessRequest{
		"identity of a tenant": {Action: createAction, Name: "shop", Tenant: "acme", Roles: []string{"backup"}},
		"role of the name":     {Action: createAction, Name: "backup", Role: true, Allow: []string{"read:orders"}},
		"short key":            {Action: quirev1.AccessRequest_ACTION_SET_BACKUP_KEY, BackupKey: []byte("short")},
	} {
		if _, err := g.HandleAccess(t.Context(), nil, q); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("%s: %v", what, err)
		}
	}
}
