//go:build !guards

package sim

// externalRules is empty without the guards build tag, because other packages cannot disable their rules then.
var externalRules []externalRule
