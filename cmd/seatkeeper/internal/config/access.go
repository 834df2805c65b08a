package config

import "github.com/seatkeeper/seatkeeper/rpc/auth"

// Access says what the site allows callers with the role client.
type Access struct {
	// Networks has entries of the form NETWORK=TENANT. Callers from these networks need no access token to use seats.
	Networks []string `yaml:"networks"`
	// ShowHolders lets clients list the leases and queue entries of other users.
	ShowHolders bool `yaml:"show_holders"`
}

// Settings returns the settings for the API. The config must be valid.
func (a Access) Settings() auth.ClientSettings {
	networks, _ := auth.ParseNetworks(a.Networks)
	return auth.ClientSettings{Networks: networks, ShowHolders: a.ShowHolders}
}

func (a Access) validate(bad func(key, format string, args ...any)) {
	if _, err := auth.ParseNetworks(a.Networks); err != nil {
		bad("access.networks", "%v", err)
	}
}
