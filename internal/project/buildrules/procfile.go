package buildrules

import "strings"

// MainProcessID is the ID of the container that runs a generated module's main process.
const MainProcessID = "server"

// ProcessID returns the ID of the container or job that runs one of the other processes.
func ProcessID(name string) string {
	id := strings.Trim(strings.ReplaceAll(strings.ToLower(name), "_", "-"), "-")
	if id == MainProcessID {
		return id + "-process"
	}
	return id
}
