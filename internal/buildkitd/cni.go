package buildkitd

import (
	"encoding/json"
	"fmt"
	"os"
)

// Names under which buildkitd runs this program as a CNI plugin. It always calls "loopback" too, which has
// nothing to do because the relay configures that interface.
const (
	relayPlugin    = "mesh-relay"
	loopbackPlugin = "loopback"
)

// runPlugin implements CNI's ADD and DEL, the only commands that buildkitd uses.
func runPlugin(name string) error {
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
		err = requestAttach(id, os.Getenv("CNI_NETNS"))
	case command == "DEL":
		err = sendControlRequest(id, nil)
	default:
		err = fmt.Errorf("unsupported CNI command %q", command)
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(config) // a result without interfaces
}
