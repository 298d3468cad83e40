package api

import "time"

// SCRAMUsers returns the sorted names of the identities that can log in with SCRAM, among those that the client administers.
func (k Kafka) SCRAMUsers() ([]string, error) {
	if err := k.s.Authorize(MayManageAccess, ""); err != nil {
		return nil, err
	}
	return k.s.login.SCRAMUsers(), nil
}

// Administers reports whether the client has every permission. It audits nothing.
func (k Kafka) Administers() bool { return k.s.hasRole(MayAdminister) }

// RenewWithin returns the time within which the client should log in again with new credentials, or 0 if its own never expire.
func (k Kafka) RenewWithin() time.Duration { return k.s.login.RenewWithin() }
