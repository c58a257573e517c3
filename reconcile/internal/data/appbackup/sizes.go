package appbackup

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

// sizeInterval is how often a node measures a module's data while a client keeps asking.
const sizeInterval = time.Minute

// showSizes runs without the call's transaction, in which a query could enqueue no command.
func showSizes(ctx context.Context, c *extension.MethodContext, in api.BackupModuleIn) (out api.DataSizes, err error) {
	p, err := newPlanner(ctx, c.Store, settings{})
	if err != nil {
		return out, err
	}
	parts := p.DeployedData(in.Module)
	var measured []api.BackupPart
	for _, s := range stepPerNode(command.MeasureData, inPlace(parts)) {
		node, unavailable := p.importingHost(s.Node)
		if unavailable != nil {
			continue
		}
		s.Member = node.Name
		sizes, err := readSizes(ctx, c, in.Module, s)
		if err != nil { // the list is useful without sizes
			c.Log.Warn("failed to measure a module's data", "module", in.Module, "node", node.Name, "error", err)
		}
		measured = append(measured, sizes...)
	}
	out.Parts = make([]api.DataSize, len(parts))
	for i, part := range parts {
		size := api.DataSize{BackupPart: part}
		if j := survey.IndexOfPart(measured, part); j >= 0 {
			size.Bytes, size.Extras, size.Measured = measured[j].Bytes, measured[j].Extras, true
		}
		if !survey.IsFile(part) {
			size.Provision = p.ProvisionOf(part.Provider, part.Node)
		}
		out.Parts[i] = size
	}
	return out, nil
}

// readSizes returns the result of a recent measurement, and requests one unless this interval has had it.
func readSizes(ctx context.Context, c *extension.MethodContext, module string, s step) ([]api.BackupPart, error) {
	now, keys := c.Clock.Now(), make([]string, 3)
	for age := range keys {
		keys[age] = fmt.Sprintf("%s/%s/%s/%d", s.Action, module, s.Node, now.UnixNano()/int64(sizeInterval)-int64(age))
	}
	var requested []string
	var result []byte
	err := c.Store.QueryRow(ctx, `
SELECT array_agg(key), (array_agg(result ORDER BY asked_at DESC) FILTER (WHERE state = $3))[1]
FROM mesh.commands WHERE node = $1 AND key = ANY($2) AND key <> ''`, s.host(), keys, command.StateSucceeded).Scan(&requested, &result)
	if err != nil {
		return nil, fmt.Errorf("read the sizes of the data of %s: %w", module, err)
	}
	var out command.BackupOut
	_ = json.Unmarshal(result, &out) // there may be none yet
	if slices.Contains(requested, keys[0]) {
		return out.Parts, nil
	}
	return out.Parts, c.Transact(ctx, func(tx pgx.Tx) error {
		parts, err := runner{run: &run{Module: module}}.resolveParts(ctx, tx, s)
		if err != nil {
			return err
		}
		_, err = c.Commands.Enqueue(ctx, tx, extension.Command{
			Node: s.host(), Kind: s.Action, Payload: command.MeasureDataIn{Module: module, Parts: parts}, Key: keys[0], By: c.Caller.Name, NotAfter: now.Add(sizeInterval),
		})
		return err
	})
}
