package host

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/machines/cloudinit"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

// readFirstBoot returns cloud-init's state in the first boot, or nil unless Mesh has installed the machine.
func readFirstBoot(layout Layout) *netboot.CloudInit {
	output, err := os.ReadFile(layout.Path(netboot.ProfileOutputFile))
	if err != nil {
		return nil
	}
	var result cloudinit.Result
	text, err := os.ReadFile(layout.Path(netboot.ProfileResultFile))
	if errors.Is(err, os.ErrNotExist) {
		return &netboot.CloudInit{}
	}
	if err == nil {
		err = json.Unmarshal(text, &result)
	}
	state := &netboot.CloudInit{Finished: true, Errors: result.V1.Errors}
	if err != nil {
		state.Errors = []string{"read " + netboot.ProfileResultFile + ": " + err.Error()}
	}
	withoutNUL := strings.NewReplacer("\x00", "") // the controller cannot store it
	for i, message := range state.Errors {
		state.Errors[i] = withoutNUL.Replace(message)
	}
	if len(state.Errors) > 0 {
		state.Output = withoutNUL.Replace(strings.Join(cloudinit.CommandOutput(string(output)), "\n"))
	}
	return state
}

// watchFirstBoot requests a report when cloud-init has finished, because the installation waits for its result.
func (ir *inventoryReader) watchFirstBoot(ctx context.Context) {
	for state := readFirstBoot(ir.layout); state != nil; state = readFirstBoot(ir.layout) {
		if state.Finished {
			trySignal(ir.reportDue)
			return
		}
		if !backoff.Sleep(ctx, time.Second) {
			return
		}
	}
}
