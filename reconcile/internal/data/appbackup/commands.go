package appbackup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/schema"
)

const (
	// unreachableTimeout is how long a step waits for a node that has stopped reporting. It allows for a reboot.
	unreachableTimeout = 5 * time.Minute
	// acceptTimeout is how long a command waits for its host.
	acceptTimeout = 15 * time.Minute
)

const nothingSaved = "none of the module's data exists"

func (r runner) sendCommand(ctx context.Context, tx pgx.Tx, s *step) (err error) {
	if err := r.chooseMember(ctx, tx, s); err != nil {
		return err
	}
	in := command.BackupIn{Run: r.ID, Module: r.Module, Time: r.Started.UTC(), Point: s.Point, Upload: r.uploadFor(*s), FromModule: s.FromModule, Routine: r.isRoutine()}
	if in.Parts, err = r.resolveParts(ctx, tx, *s); err != nil {
		return err
	}
	in.Partial = s.Partial
	in.Periodic = r.isLocalBackup()
	if r.Saving != nil && slices.ContainsFunc(s.Parts, survey.IsFile) {
		in.MaxFileBytes = r.Saving.MaxFileBytes
	}
	if err := r.allowPause(ctx, tx, *s, &in); err != nil {
		return err
	}
	if r.By == scheduleCaller {
		in.Background = true
		in.DumpOnly = s.DumpOnly
		in.FromDumps = s.FromDumps
	}
	in.KeepNew = s.Action == command.RestoreRevert.Name && r.Exposed
	if err := r.addRetention(ctx, tx, *s, &in); err != nil {
		return err
	}
	if in.Claim, err = r.claimFor(ctx, tx, *s); err != nil {
		return err
	}
	target, err := r.targetOf(ctx, tx, *s)
	if err != nil {
		return err
	}
	access := command.BackupAccess{Target: target.Target, Password: backupstore.Password(target.Secret, cmp.Or(s.FromModule, r.Module))}
	if in.Version, err = r.versionPayload(ctx, tx, *s); err != nil {
		return err
	}
	if in.Version != nil {
		s.Objects = in.Version.Objects
	}
	if in.Version != nil || (r.Module == api.MeshBackups && s.Action == command.BackupSave.Name) {
		vantage, err := inventory.VantageOf(ctx, tx, s.host())
		if err != nil {
			return err
		}
		access.Controller, access.Fingerprint, access.Ticket = vantage.Server(r.Address), r.Fingerprint, rand.Text()
		s.TicketDigest = schema.Digest([]byte(access.Ticket))
	}
	if hasMeshPart(s.Parts, recovery.PartCredentials) {
		access.Recipient = r.target.Recipient
	}
	if in.Access, err = r.seal(ctx, tx, *s, access); err != nil {
		return err
	}
	s.State = api.StepRunning
	s.Command, err = r.c.Commands.Enqueue(ctx, tx, extension.Command{
		Node: s.host(), Kind: s.Action, Payload: in, By: r.By, NotAfter: r.c.Clock.Now().Add(acceptTimeout),
		Key: r.commandKey(*s),
	})
	return err
}

// commandKey makes the result of the current step wake the run.
func (r *run) commandKey(s step) string {
	return fmt.Sprintf("%s:%s:%s.%d%s", workAdvance, r.slot(), r.ID, r.currentStep(), s.Member)
}

// resolveParts completes a step's parts with their snapshots, and their paths on the step's node.
func (r runner) resolveParts(ctx context.Context, tx pgx.Tx, s step) (parts []command.BackupPart, err error) {
	if s.Action == command.BackupRecord.Name {
		if len(r.Saved) == 0 {
			return nil, failure(nothingSaved)
		}
		if err := r.checkNothingVanished(ctx, tx); err != nil {
			return nil, err
		}
		return indexParts(r.Saved), nil
	}
	for _, planned := range s.Parts {
		part := command.BackupPart{BackupPart: planned}
		if r.Kind == api.RunMove && s.Action != command.BackupSave.Name {
			i := survey.IndexOfPart(r.Saved, r.original(planned))
			if i < 0 { // it did not exist
				continue
			}
			part.BackupPart = r.Saved[i]
			part.Provider = planned.Provider
		}
		if r.Saving != nil && isProjectPath(r.Module, part.Name) { // the module may have left the node
			part.Path = part.Name
		} else if part.Kind == api.PartPath {
			if part.Path, err = resolvePath(ctx, tx, r.Module, s.Node, part.Name); err != nil && r.Kind != api.RunTrial { // a trial needs no place
				return nil, err
			}
		}
		if part.Kind == api.PartDatabase {
			if part.Tool, err = databaseTool(ctx, tx, part.Provider, s.host()); err != nil {
				return nil, err
			}
			if err := prepareExtras(ctx, tx, s.host(), &part); err != nil {
				return nil, err
			}
			if err := checkSavesExtras(ctx, tx, r.Module, s, part); err != nil {
				return nil, err
			}
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// original returns a part of a move with the provider that it is saved from. A move has at most one database.
func (r *run) original(part api.BackupPart) api.BackupPart {
	for _, s := range r.Plan {
		if part.Kind == api.PartDatabase && s.Move.OldProvider != "" {
			part.Provider, _, _ = strings.Cut(s.Move.OldProvider, "@")
		}
	}
	return part
}

// seal encrypts the access to a step's node.
func (r runner) seal(ctx context.Context, tx pgx.Tx, s step, access command.BackupAccess) (schema.Sealed, error) {
	s.Node = s.host()
	var key []byte
	err := tx.QueryRow(ctx, `SELECT sealing_key FROM mesh.nodes WHERE name = $1`, s.Node).Scan(&key)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return schema.Sealed{}, api.NoNode(s.Node)
	case err != nil:
		return schema.Sealed{}, fmt.Errorf("read the key of node %s: %w", s.Node, err)
	}
	encoded, err := json.Marshal(access)
	if err != nil {
		return schema.Sealed{}, err
	}
	return pki.Seal(key, pki.SealInfo(r.Mesh, s.Node, pki.KeyFingerprint(key), r.Module, s.Action, "1"), encoded)
}

// commandStatus is what a node has done with a command so far.
type commandStatus struct {
	state, message string
	ended          bool
	result         []byte
}

// readCommand returns [pgx.ErrNoRows] if the command's node was removed.
func readCommand(ctx context.Context, q extension.Queryer, id string) (c commandStatus, _ error) {
	err := q.QueryRow(ctx, `SELECT state, ended_at IS NOT NULL, message, result FROM mesh.commands WHERE id = $1`, id).
		Scan(&c.state, &c.ended, &c.message, &c.result)
	return c, err
}

// checkCommand marks a step as done once its command has succeeded, and then returns the result.
func (r runner) checkCommand(ctx context.Context, tx pgx.Tx, s *step) (result []byte, _ error) {
	c, err := readCommand(ctx, tx, s.Command)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil, failure("the node was removed")
	case err != nil:
		return nil, fmt.Errorf("read command %s: %w", s.Command, err)
	case !c.ended:
		return nil, r.checkReachable(ctx, tx, s)
	case c.state != command.StateSucceeded:
		return nil, failure(cmp.Or(c.message, c.state))
	}
	s.State = api.StepDone
	return c.result, nil
}

func (r runner) checkReachable(ctx context.Context, tx pgx.Tx, s *step) error {
	unreachable, err := nodehealth.Unreachable(ctx, tx)
	if err != nil {
		return err
	}
	switch now := r.c.Clock.Now(); {
	case !slices.Contains(unreachable, s.host()):
		s.UnreachableSince = time.Time{}
	case s.UnreachableSince.IsZero():
		s.UnreachableSince = now
	case now.Sub(s.UnreachableSince) < unreachableTimeout:
	case s.Member != "" && s.Action == command.RestoreRevert.Name:
		return r.repeatOnOtherMember(ctx, tx, s)
	default:
		return survey.UnreachableError(s.host())
	}
	return nil
}

// download serves the mesh's own backup to the host whose step holds the ticket.
func (s *service) download(ctx context.Context, c *extension.MethodContext, in api.BackupTicket) (api.File, error) {
	r, err := activeRun(ctx, c.Store, api.MeshBackups, "")
	if err != nil {
		return nil, err
	}
	if r == nil || r.currentStep() < 0 || r.Plan[r.currentStep()].TicketDigest != schema.Digest([]byte(in.Ticket)) {
		return nil, &api.Error{Code: api.CodeUnauthenticated, Message: "the ticket is unknown, or its backup has ended"}
	}
	if hasMeshPart(r.Plan[r.currentStep()].Parts, recovery.PartImages) {
		return s.meshImages(c.Context), nil
	}
	current, err := readSettings(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	return s.MeshBackup(ctx, c.Context, r.BackupRun, current.Recipient)
}
