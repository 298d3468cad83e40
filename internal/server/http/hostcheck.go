package httpfront

// CheckHostsAndOrigins returns the error that New returns for these values of Config.Hosts and Config.Origins.
func CheckHostsAndOrigins(hosts, origins []string) error {
	_, err := newBrowserGuard(hosts, origins)
	return err
}
