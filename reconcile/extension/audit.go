package extension

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// AuditRecord describes one API call that changed state or was denied. The request body may contain secrets,
// so the Request field holds only its SHA-256.
type AuditRecord struct {
	Number    int64     `json:"number"`
	At        time.Time `json:"at"`
	Caller    string    `json:"caller"` // empty for unauthenticated methods
	Method    string    `json:"method"`
	Action    string    `json:"action"`
	Resources []string  `json:"resources"`
	// Outcome is [AuditDone], [AuditBegun], [AuditFailed], or FORBIDDEN if the caller lacked permission.
	Outcome string `json:"outcome"`
	Request []byte `json:"request"`
	Digest  []byte `json:"-"` // digest stored with the record; differs from Sum() if the record was altered
	Cursor  Cursor `json:"-"`
}

// Outcomes of an [AuditRecord] for permitted API calls. A denied call has the outcome "FORBIDDEN".
const (
	AuditDone   = "DONE"
	AuditBegun  = "BEGUN"  // a method that manages its own transactions has started; a second record has its outcome
	AuditFailed = "FAILED" // such a method returned an error
)

// Sum computes the record's expected digest. The list of hashed fields is fixed, so that old records still
// verify after fields are added to the type.
func (r AuditRecord) Sum() []byte {
	text, err := schema.Canonical([]any{"mesh-audit-record/1", r.Number, r.At.UnixMicro(), r.Caller, r.Method, r.Action, r.Resources, r.Outcome, r.Request})
	if err != nil {
		return nil // cannot happen; a nil digest makes the record fail verification
	}
	sum := sha256.Sum256(text)
	return sum[:]
}

// maxAuditResources limits the number of resources listed in one audit record.
const maxAuditResources = 100

const nextAuditNumberSQL = `SELECT nextval('mesh.audit_records_number_seq'), mesh.mesh_now()`

// queueAuditNumber requests the sequence number and timestamp for this call's audit record. To save a round
// trip, the query is sent with the transaction's next statement.
func (c *apiCall) queueAuditNumber(ctx context.Context, tx pgx.Tx) {
	c.awaitAuditNumber = work.QueueQueryRow(ctx, tx, "allocate audit record number", nextAuditNumberSQL, &c.auditNumber, &c.auditTime)
}

// writeAudit writes an API call's audit record in tx, so the record and the call's changes commit together.
// The caller must first request the record's number with queueAuditNumber.
func (h *Host) writeAudit(ctx context.Context, tx pgx.Tx, c *apiCall, outcome string) error {
	if err := c.awaitAuditNumber(); err != nil {
		return err
	}
	record := AuditRecord{
		Number: c.auditNumber, At: c.auditTime,
		Caller: c.caller.Name, Method: c.method.path, Action: c.method.Action, Outcome: outcome, Resources: []string{},
	}
	for i, r := range c.resources {
		if i == maxAuditResources {
			record.Resources = append(record.Resources, fmt.Sprintf("and %d others", len(c.resources)-i))
			break
		}
		record.Resources = append(record.Resources, r.String())
	}
	sum := sha256.Sum256(c.body)
	record.Request = sum[:]
	return insertAuditRecord(ctx, tx, record)
}

// Audit records in tx an action that is not an API call, such as a sign-in. It sets the record's number, time
// and digest.
func Audit(ctx context.Context, tx pgx.Tx, record AuditRecord) error {
	if err := tx.QueryRow(ctx, nextAuditNumberSQL).Scan(&record.Number, &record.At); err != nil {
		return fmt.Errorf("allocate audit record number: %w", err)
	}
	// The columns are not nullable, and the digest must match the values that are read back.
	record.Resources, record.Request = append([]string{}, record.Resources...), append([]byte{}, record.Request...)
	return insertAuditRecord(ctx, tx, record)
}

func insertAuditRecord(ctx context.Context, tx pgx.Tx, record AuditRecord) error {
	return work.QueueExec(ctx, tx, "write audit record", `
INSERT INTO mesh.audit_records (number, at, caller, method, action, resources, outcome, request, digest) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)`,
		record.Number, record.At, record.Caller, record.Method, record.Action, record.Resources, record.Outcome, record.Request, record.Sum())
}

// auditTimeout limits the wait for a record that is written after its call has ended.
const auditTimeout = 10 * time.Second

// auditOutcome records how a call ended, if it was forbidden or has an [AuditBegun] record. A failure to record it is
// only logged, because the call is over.
func (h *Host) auditOutcome(ctx context.Context, c *apiCall, result error) {
	var outcome string
	switch {
	case api.HasCode(result, api.CodeForbidden) && !c.method.Options.Open: // anyone could fill the log through an open method
		outcome = api.CodeForbidden
	case !c.auditBegun:
		return
	case result != nil:
		outcome = AuditFailed
	default:
		outcome = AuditDone
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), auditTimeout) // the caller may have disconnected
	defer cancel()
	if err := h.auditInNewTx(ctx, c, outcome); err != nil {
		h.config.Log.Error("failed to audit the outcome of a call", "method", c.method.path, "caller", c.caller.Name, "outcome", outcome, "error", err)
	}
}

// auditInNewTx records a call in a separate transaction.
func (h *Host) auditInNewTx(ctx context.Context, c *apiCall, outcome string) error {
	return h.transact(ctx, func(tx pgx.Tx) error {
		c.queueAuditNumber(ctx, tx)
		return h.writeAudit(ctx, tx, c, outcome)
	})
}

const auditColumns = `number, at, caller, method, action, resources, outcome, request, digest, xid, number`

// ReadAudit returns up to limit audit records after the cursor. Like [ReadOutbox], it withholds a record
// while an older transaction is still running. Otherwise the cursor could move past records that the older
// transaction has yet to commit.
func ReadAudit(ctx context.Context, tx pgx.Tx, after Cursor, limit int) ([]AuditRecord, error) {
	return queryAuditRecords(ctx, tx, `
WHERE (xid, number) > ($1::xid8, $2) AND xid < pg_snapshot_xmin(pg_current_snapshot()) ORDER BY xid, number LIMIT $3`, after.Xid, after.ID, limit)
}

// AuditPage returns up to limit audit records whose number is greater than afterNumber, oldest first.
func AuditPage(ctx context.Context, tx pgx.Tx, afterNumber int64, limit int) ([]AuditRecord, error) {
	return queryAuditRecords(ctx, tx, `WHERE number > $1 ORDER BY number LIMIT $2`, afterNumber, limit)
}

func queryAuditRecords(ctx context.Context, tx pgx.Tx, where string, args ...any) ([]AuditRecord, error) {
	rows, err := tx.Query(ctx, `SELECT `+auditColumns+` FROM mesh.audit_records `+where, args...)
	if err != nil {
		return nil, fmt.Errorf("read audit records: %w", err)
	}
	records, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (r AuditRecord, err error) {
		err = row.Scan(&r.Number, &r.At, &r.Caller, &r.Method, &r.Action, &r.Resources, &r.Outcome, &r.Request, &r.Digest, &r.Cursor.Xid, &r.Cursor.ID)
		return r, err
	})
	if err != nil {
		return nil, fmt.Errorf("read audit records: %w", err)
	}
	return records, nil
}
