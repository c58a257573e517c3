package server

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
)

// Recovery runs the stages of mesh-genesis restore on a server. The key and the target's credentials travel on standard input.
type Recovery struct {
	Server  *Server
	Request recovery.Request // without a stage
	Flags   []string
}

func (r Recovery) flags() []string {
	return append([]string{"--from-workstation", "--from=" + r.Request.Target.Location, "--key-file=-"}, r.Flags...)
}

func (r Recovery) input(stage recovery.Stage) (*bytes.Reader, error) {
	r.Request.Stage = stage
	text, err := json.Marshal(r.Request)
	return bytes.NewReader(text), err
}

// Plan has the installer run its checks, and returns what it would recover.
func (r Recovery) Plan(ctx context.Context) (plan recovery.Plan, _ error) {
	input, err := r.input(recovery.StagePlan)
	if err != nil {
		return plan, err
	}
	log := &indenter{out: r.Server.Log}
	defer log.flush()
	const script = `plan=$(mesh-genesis restore "$@"); value plan "$plan"`
	values, err := r.Server.Host.ValuesWithInput(ctx, input, log, exclusively(script), slices.Concat([]string{"--dir", r.Server.Dir}, r.flags())...)
	if err != nil {
		return plan, fmt.Errorf("check the backups and the server: %w", err)
	}
	if err := json.Unmarshal([]byte(values["plan"]), &plan); err != nil {
		return plan, fmt.Errorf("read the installer's plan: %w", err)
	}
	return plan, nil
}

// Run runs a stage that changes the server.
func (r Recovery) Run(ctx context.Context, stage recovery.Stage) error {
	input, err := r.input(stage)
	if err != nil {
		return err
	}
	return r.Server.GenesisWithInput(ctx, input, "restore", r.flags()...)
}
