// Package audit is the extension that makes the audit log tamper-evident.
//
// The controller writes a record and its digest for every change. Once an hour, new records are appended to a hash
// chain, where each hash covers the previous hash and the record's digest. The last hash is signed with the
// declaration key to form a checkpoint. A record's position in the chain is stored, because transaction IDs restart
// after a restore.
//
// The digest reveals a modified record, even before the checkpoint. The chain reveals a recomputed digest, a removal
// or an insertion. The checkpoint signature reveals a rebuilt chain. Truncating the log together with its checkpoints
// can only be detected externally, so each checkpoint is also published as an event to webhooks and sinks.
package audit

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"embed"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrations embed.FS

// batchSize is the maximum number of audit records added to the hash chain in one reconciler run, or verified
// in one API call.
const batchSize = 1000

// maxUnchainedAge is how long an audit record may wait to be added to the hash chain before `mesh doctor`
// warns about it.
const maxUnchainedAge = 3 * time.Hour

type audit struct{ key ed25519.PrivateKey }

// New returns the extension, which signs checkpoints with key.
func New(key ed25519.PrivateKey) extension.Extension {
	a := &audit{key}
	return extension.Extension{
		Name:       "audit",
		Migrations: extension.Migrations(migrations, "audit"),
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.AuditList, extension.Options{Filtered: true}, listAuditRecords),
				extension.Handle(api.AuditVerify, extension.Options{}, a.verifyLogPage),
			}
		},
		Reconcilers: []extension.Reconciler{{
			Name: "audit.checkpoint", ShardBy: extension.ShardNone, Run: a.createCheckpoint, Periodic: []extension.Periodic{{Key: "checkpoint", Every: time.Hour}},
		}},
		Catalog:   extension.Catalog{Actions: []string{api.AuditList.Action}},
		SelfCheck: checkRecordsMissingFromHashChain,
	}
}

// hashChainLink is one entry of the hash chain.
type hashChainLink struct {
	position int64
	hash     []byte
}

// nextLink extends the audit hash chain: it hashes l together with the digest of the next audit record.
func (l hashChainLink) nextLink(digest []byte) hashChainLink {
	sum := sha256.Sum256(bytes.Join([][]byte{l.hash, digest}, nil))
	return hashChainLink{l.position + 1, sum[:]}
}

// signingPayload returns the bytes that a checkpoint signs. They have a domain separation prefix, because the
// same key also signs declarations.
func (l hashChainLink) signingPayload() []byte {
	return bytes.Join([][]byte{[]byte("mesh-audit/1"), binary.BigEndian.AppendUint64(nil, uint64(l.position)), l.hash}, []byte{0})
}

// cursorName names the stored cursor that points at the last audit record added to the hash chain.
const cursorName = "audit"

// createCheckpoint appends new audit records to the hash chain and signs the chain's last hash.
func (a *audit) createCheckpoint(ctx context.Context, run *extension.Run, _ string) (string, error) {
	outcome := extension.Done
	err := run.Tx(ctx, func(tx pgx.Tx) error {
		last := hashChainLink{}
		err := tx.QueryRow(ctx, `SELECT position, hash FROM mesh.audit_chain ORDER BY position DESC LIMIT 1`).Scan(&last.position, &last.hash)
		if err != nil && !errors.Is(err, pgx.ErrNoRows) {
			return fmt.Errorf("read the last entry in the audit log's hash chain: %w", err)
		}
		cursor, err := extension.LoadCursor(ctx, tx, cursorName)
		if err != nil {
			return err
		}
		records, err := extension.ReadAudit(ctx, tx, cursor, batchSize)
		if err != nil || len(records) == 0 {
			return err
		}
		if err := a.verifyChainHead(ctx, tx, last); err != nil {
			return err
		}
		before := last.position
		for _, record := range records {
			next := last.nextLink(record.Digest)
			// After a backup is restored, audit records may be read a second time. Skip those that are
			// already in the hash chain.
			added, err := tx.Exec(ctx, `INSERT INTO mesh.audit_chain (position, record, hash) VALUES ($1, $2, $3) ON CONFLICT (record) DO NOTHING`,
				next.position, record.Number, next.hash)
			if err != nil {
				return fmt.Errorf("add audit record %d to the hash chain: %w", record.Number, err)
			}
			if added.RowsAffected() == 1 {
				last = next
			}
		}
		if len(records) == batchSize {
			outcome = extension.SyncAgain
		}
		if last.position > before {
			_, err := tx.Exec(ctx, `INSERT INTO mesh.audit_checkpoints (position, seal) VALUES ($1, $2)`, last.position, ed25519.Sign(a.key, last.signingPayload()))
			if err != nil {
				return fmt.Errorf("store the signed checkpoint for the audit log: %w", err)
			}
			err = run.Events.Publish(ctx, tx, extension.Event{
				Type: "audit.sealed", Subject: extension.Resource{Type: "audit", ID: strconv.FormatInt(last.position, 10)},
				Data: map[string]string{"hash": hex.EncodeToString(last.hash)},
			})
			if err != nil {
				return err
			}
		}
		return extension.SaveCursor(ctx, tx, cursorName, records[len(records)-1].Cursor)
	})
	return outcome, err
}

// verifyChainHead returns an error unless the last link of the audit hash chain is validly signed. Extending
// and signing an unverified chain would legitimise any tampering.
func (a *audit) verifyChainHead(ctx context.Context, tx pgx.Tx, last hashChainLink) error {
	if last.position == 0 {
		return nil
	}
	var signature []byte
	err := tx.QueryRow(ctx, `SELECT seal FROM mesh.audit_checkpoints WHERE position = $1`, last.position).Scan(&signature)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("read the audit log's last signed checkpoint: %w", err)
	}
	if !a.isValidSignature(last, signature) {
		return fmt.Errorf("the audit chain was modified: it ends at position %d without a valid checkpoint", last.position)
	}
	return nil
}

func (a *audit) isValidSignature(l hashChainLink, signature []byte) bool {
	return ed25519.Verify(a.key.Public().(ed25519.PublicKey), l.signingPayload(), signature)
}

// verifyLogPage checks one page of audit records against their digests, the hash chain and the signed
// checkpoints.
func (a *audit) verifyLogPage(ctx context.Context, c *extension.MethodContext, in api.AuditVerifyIn) (api.AuditVerifyOut, error) {
	out := api.AuditVerifyOut{Problems: []api.AuditProblem{}}
	records, err := extension.AuditPage(ctx, c.Tx, in.After, batchSize)
	if err != nil {
		return out, err
	}
	through := int64(1<<63 - 1)
	if len(records) == batchSize {
		through = records[len(records)-1].Number
		out.Next = through
	}
	links, err := a.readChainEntries(ctx, c.Tx, in.After, through, &out)
	if err != nil {
		return out, err
	}
	out.Records = len(records)
	addProblem := func(record int64, format string, args ...any) {
		out.Problems = append(out.Problems, api.AuditProblem{Record: record, Message: fmt.Sprintf(format, args...)})
	}
	for _, record := range records {
		entry, chained := links[record.Number]
		delete(links, record.Number)
		switch {
		case !bytes.Equal(record.Sum(), record.Digest):
			addProblem(record.Number, "was changed after it had been written")
		case !chained:
			if c.Clock.Now().Sub(record.At) > maxUnchainedAge {
				addProblem(record.Number, "is not in the chain: it was inserted later, or checkpoints have not run for hours")
			}
		case !bytes.Equal(entry.before.nextLink(record.Digest).hash, entry.hash):
			addProblem(record.Number, "does not match the chain: the record or its chain entry was changed")
		}
	}
	for record, entry := range links {
		addProblem(record, "was removed: the chain lists it at position %d", entry.position)
	}
	if out.Next > 0 {
		return out, nil
	}
	var record int64
	last := hashChainLink{}
	err = c.Tx.QueryRow(ctx, `SELECT record, position, hash FROM mesh.audit_chain ORDER BY position DESC LIMIT 1`).Scan(&record, &last.position, &last.hash)
	if errors.Is(err, pgx.ErrNoRows) {
		return out, nil
	}
	if err != nil {
		return out, fmt.Errorf("read the last entry in the audit log's hash chain: %w", err)
	}
	if problem := a.verifyChainHead(ctx, c.Tx, last); problem != nil {
		addProblem(record, "is the last in the chain, but has no valid checkpoint")
	}
	return out, nil
}

// chainEntry is a link of the audit hash chain together with the previous link, which is needed to verify it.
type chainEntry struct {
	hashChainLink
	before hashChainLink
}

// readChainEntries returns the hash chain entries for a range of audit records. It reports missing links and
// invalid checkpoint signatures in out.Problems.
func (a *audit) readChainEntries(ctx context.Context, tx pgx.Tx, after, through int64, out *api.AuditVerifyOut) (map[int64]chainEntry, error) {
	rows, err := tx.Query(ctx, `
SELECT l.record, l.position, l.hash, coalesce(b.position, 0), b.hash, s.seal, b.position IS NULL AND l.position > 1
FROM mesh.audit_chain l LEFT JOIN mesh.audit_chain b ON b.position = l.position - 1 LEFT JOIN mesh.audit_checkpoints s ON s.position = l.position
WHERE l.record > $1 AND l.record <= $2 ORDER BY l.position`, after, through)
	if err != nil {
		return nil, fmt.Errorf("read the audit log's hash chain: %w", err)
	}
	links := map[int64]chainEntry{}
	var record int64
	var p chainEntry
	var signature []byte
	var gap bool
	_, err = pgx.ForEachRow(rows, []any{&record, &p.position, &p.hash, &p.before.position, &p.before.hash, &signature, &gap}, func() error {
		links[record] = chainEntry{hashChainLink{p.position, bytes.Clone(p.hash)}, hashChainLink{p.before.position, bytes.Clone(p.before.hash)}}
		if gap {
			message := fmt.Sprintf("the previous chain entry, at position %d, was removed", p.position-1)
			out.Problems = append(out.Problems, api.AuditProblem{Record: record, Message: message})
		}
		if signature != nil {
			out.Checkpoints++
			if !a.isValidSignature(p.hashChainLink, signature) {
				out.Problems = append(out.Problems, api.AuditProblem{Record: record, Message: "this audit record's checkpoint was not signed by this mesh"})
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the audit log's hash chain: %w", err)
	}
	out.Chained = len(links)
	return links, nil
}

// checkRecordsMissingFromHashChain warns about audit records that are older than maxUnchainedAge but not yet in the hash
// chain.
func checkRecordsMissingFromHashChain(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		var unchained int
		err := tx.QueryRow(ctx, `
SELECT count(*) FROM mesh.audit_records r WHERE at < mesh.mesh_now() - $1::interval
  AND NOT EXISTS (SELECT FROM mesh.audit_chain l WHERE l.record = r.number)`, maxUnchainedAge).Scan(&unchained)
		if err != nil {
			return fmt.Errorf("count audit records that are not yet in the hash chain: %w", err)
		}
		if unchained > 0 {
			findings = append(findings, api.Finding{
				Check: "audit.unsealed", Severity: extension.SeverityWarning, Count: unchained,
				Message: fmt.Sprintf("%d audit records are older than 3 hours but have not been added to the audit hash chain", unchained),
				Fix:     "look for audit.checkpoint in the controller's log",
			})
		}
		return nil
	})
	return findings, err
}
