package host

import (
	"context"
	"encoding/json"

	"github.com/mesh-control/mesh/reconcile/command"
)

// ReadLogs runs the logs command without a broker.
func (h *Host) ReadLogs(ctx context.Context, in command.LogsIn) (command.LogsOut, error) {
	payload, err := json.Marshal(in)
	if err != nil {
		return command.LogsOut{}, err
	}
	var result any
	for _, handler := range h.logKeeper.commandMachine().Handlers() {
		if handler.Kind.Name == command.Logs.Name {
			result, err = handler.Do(ctx, command.Order{Payload: payload})
		}
	}
	out, _ := result.(command.LogsOut)
	return out, err
}

// CopyLogs runs one round of the periodic copy into the log archive.
func (h *Host) CopyLogs(ctx context.Context) error {
	_, err := h.logKeeper.copyAndTrimLogs(ctx, nil)
	return err
}
