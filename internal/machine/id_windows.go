package machine

import (
	"fmt"

	"golang.org/x/sys/windows/registry"
)

const idSource = "the registry value MachineGuid"

func systemID() (string, error) {
	// Without WOW64_64KEY, a 32-bit program would see another part of the registry.
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, `SOFTWARE\Microsoft\Cryptography`, registry.QUERY_VALUE|registry.WOW64_64KEY)
	if err != nil {
		return "", fmt.Errorf("%s: %w", idSource, err)
	}
	defer key.Close()
	id, _, err := key.GetStringValue("MachineGuid")
	if err != nil {
		return "", fmt.Errorf("%s: %w", idSource, err)
	}
	return id, nil
}
