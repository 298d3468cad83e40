package access

// TenantEntry begins the name under which the catalog keeps a tenant.
const TenantEntry = "tenant/"
