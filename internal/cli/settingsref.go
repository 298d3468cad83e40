package cli

import "github.com/spf13/pflag"

// BrokerSetting describes a setting of quire serve, for the reference in the manual.
type BrokerSetting struct {
	// Name is the flag without its dashes, and the key in the configuration file.
	Name string
	// Variable is the environment variable.
	Variable    string
	Default     string
	Description string
}

// BrokerSettings returns the settings of quire serve, sorted by name. It omits the flag that selects the
// configuration file.
func BrokerSettings() (list []BrokerSetting) {
	(&app{}).serveCommand().Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "config" || f.Hidden {
			return
		}
		_, usage := pflag.UnquoteUsage(f)
		list = append(list, BrokerSetting{Name: f.Name, Variable: settingVariable(f.Name), Default: f.DefValue, Description: usage})
	})
	return list
}
