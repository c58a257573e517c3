package buildkitd

import (
	"encoding/json"
	"fmt"
	"os"
)

// buildkitd runs this program as a CNI plugin under these two names. The "loopback" plugin must exist because
// buildkitd always calls it, but it does nothing: package relay configures the loopback interface.
const (
	relayPlugin    = "mesh-relay"
	loopbackPlugin = "loopback"
)

// runCNIPlugin implements CNI's ADD and DEL, the only commands that buildkitd uses.
func runCNIPlugin(name string) error {
	var config struct {
		Version string `json:"cniVersion"`
	}
	if err := json.NewDecoder(os.Stdin).Decode(&config); err != nil {
		return fmt.Errorf("read CNI configuration: %w", err)
	}
	var err error
	switch command, id := os.Getenv("CNI_COMMAND"), os.Getenv("CNI_CONTAINERID"); {
	case name == loopbackPlugin:
	case command == "ADD":
		err = requestNetworkForNamespace(id, os.Getenv("CNI_NETNS"))
	case command == "DEL":
		err = sendControlRequest(id, nil)
	default:
		err = fmt.Errorf("unsupported CNI command %q", command)
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(config) // the minimal CNI result: only cniVersion
}
