package audit_test

import (
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/audit"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

type auditFixture struct {
	*simulator.Simulation
	t *testing.T
}

// newAuditFixture returns a control plane with seven audit records, of which the first five are in the hash
// chain.
func newAuditFixture(t *testing.T) *auditFixture {
	t.Helper()
	t.Parallel()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	l := &auditFixture{simulator.New(t, extension.Config{Extensions: []extension.Extension{iam.Extension(), audit.New(key)}}), t}
	l.Settle()
	l.createRoles(5)
	l.Advance(time.Hour)
	l.createRoles(2)
	return l
}

func (l *auditFixture) createRoles(n int) {
	l.t.Helper()
	for i := range n {
		if _, err := api.RolePut.Do(l.t.Context(), l, api.Role{Name: fmt.Sprintf("role-%d", i), Actions: []string{"mesh:iam:read"}}); err != nil {
			l.t.Fatal(err)
		}
	}
	testenv.AwaitReadableEvents(l.t, l.Store) // a checkpoint includes only readable records
}

func (l *auditFixture) execSQL(sql string, args ...any) {
	l.t.Helper()
	if _, err := l.Store.Exec(l.t.Context(), sql, args...); err != nil {
		l.t.Fatal(err)
	}
}

func (l *auditFixture) verifyLog() api.AuditVerifyOut {
	l.t.Helper()
	out, err := api.AuditVerify.Do(l.t.Context(), l, api.AuditVerifyIn{})
	if err != nil {
		l.t.Fatal(err)
	}
	return out
}

func TestAuditLogRecordsCallsAndVerifies(t *testing.T) {
	l := newAuditFixture(t)
	out := l.verifyLog()
	if out.Records != 7 || out.Chained != 5 || out.Checkpoints != 1 || len(out.Problems) != 0 || out.Next != 0 {
		t.Errorf("verify = %+v, want 7 records, 5 chained, 1 checkpoint and no problems", out)
	}
	if _, err := api.RoleRemove.Do(t.Context(), l.As(extension.Caller{Name: "max"}), api.RoleRef{Name: "role-1"}); err == nil {
		t.Fatal("an operator without permissions removed a role")
	}
	list, err := api.AuditList.Do(t.Context(), l, api.AuditListIn{Limit: 2})
	if err != nil || len(list.Records) != 2 || list.Records[0].Caller != "max" || list.Records[0].Outcome != api.CodeForbidden ||
		list.Records[1].Method != "roles/put" || list.Records[1].Outcome != "DONE" {
		t.Errorf("list = %+v, %v; want the forbidden call, then roles/put", list, err)
	}
}

// The test corrupts the audit records, their hash chain and the signed checkpoints, one small change at a
// time. Verification must detect each change.
func TestVerifyDetectsSingleBitChanges(t *testing.T) {
	l := newAuditFixture(t)
	flip := func(table, column, key string, value, row int64) {
		t.Helper()
		l.execSQL(fmt.Sprintf(`UPDATE mesh.%s SET %s WHERE %s = %d`, table, column, key, row))
		out := l.verifyLog()
		reported := false
		for _, problem := range out.Problems {
			reported = reported || problem.Record == value
		}
		if !reported {
			t.Errorf("%s: change to record %d (%q) was not detected; problems = %+v", table, value, column, out.Problems)
		}
	}
	for _, record := range []int64{1, 3, 5, 6, 7} { // records 6 and 7 are not in the hash chain yet
		for _, change := range []string{
			`at = at + interval '1 microsecond'`, `caller = 'annb'`, `method = 'roles/puu'`, `action = 'mesh:iam:writd'`,
			`resources = '{x}'`, `outcome = 'DOND'`, `request = set_bit(request, 200, 1 - get_bit(request, 200))`, `digest = set_bit(digest, 0, 1 - get_bit(digest, 0))`,
		} {
			l.execSQL(`CREATE TABLE mesh.kept AS SELECT * FROM mesh.audit_records WHERE number = $1`, record)
			flip("audit_records", change, "number", record, record)
			l.execSQL(`DELETE FROM mesh.audit_records WHERE number = ` + fmt.Sprint(record))
			l.execSQL(`INSERT INTO mesh.audit_records SELECT * FROM mesh.kept`)
			l.execSQL(`DROP TABLE mesh.kept`)
		}
	}
	for position := int64(1); position <= 5; position++ {
		for bit := range 256 {
			if bit%37 != int(position) { // sample a few bits of each hash
				continue
			}
			change := fmt.Sprintf(`hash = set_bit(hash, %[1]d, 1 - get_bit(hash, %[1]d))`, bit)
			flip("audit_chain", change, "position", position, position)
			l.execSQL(`UPDATE mesh.audit_chain SET ` + change + ` WHERE position = ` + fmt.Sprint(position))
		}
	}
	flip("audit_checkpoints", `seal = set_bit(seal, 300, 1 - get_bit(seal, 300))`, "position", 5, 5)
	l.execSQL(`UPDATE mesh.audit_checkpoints SET seal = set_bit(seal, 300, 1 - get_bit(seal, 300))`)
	if out := l.verifyLog(); len(out.Problems) != 0 {
		t.Fatalf("problems after restoring the data = %+v, want none", out.Problems)
	}
}

func TestVerifyDetectsRemovedAndForgedRecords(t *testing.T) {
	l := newAuditFixture(t)
	l.execSQL(`CREATE TABLE mesh.kept AS SELECT * FROM mesh.audit_records WHERE number = 3`)
	l.execSQL(`DELETE FROM mesh.audit_records WHERE number = 3`)
	if out := l.verifyLog(); len(out.Problems) != 1 || out.Problems[0].Record != 3 || !strings.Contains(out.Problems[0].Message, "was removed") {
		t.Errorf("problems = %+v, want record 3 reported as removed", out.Problems)
	}
	l.execSQL(`INSERT INTO mesh.audit_records SELECT * FROM mesh.kept`)
	// Tampering must be detected even if the record's stored digest is replaced too.
	page, err := api.AuditList.Do(t.Context(), l, api.AuditListIn{})
	if err != nil || len(page.Records) != 7 {
		t.Fatalf("list = %+v, %v; want 7 records", page, err)
	}
	l.execSQL(`UPDATE mesh.audit_records SET (caller, request, digest) = (SELECT 'eve', request, digest FROM mesh.audit_records WHERE number = 4)
WHERE number = 3`)
	if out := l.verifyLog(); len(out.Problems) == 0 || out.Problems[0].Record != 3 {
		t.Errorf("problems = %+v, want forged record 3 reported", out.Problems)
	}
}

// An attacker with database access but no key can rebuild the chain but cannot sign it.
func TestUnsignedChainIsNeverTrustedOrSigned(t *testing.T) {
	l := newAuditFixture(t)
	l.execSQL(`DELETE FROM mesh.audit_records WHERE number = 5`)
	l.execSQL(`DELETE FROM mesh.audit_chain WHERE position = 5`)
	l.execSQL(`DELETE FROM mesh.audit_checkpoints`)
	for range 2 {
		if out := l.verifyLog(); len(out.Problems) == 0 || !strings.Contains(out.Problems[len(out.Problems)-1].Message, "has no valid checkpoint") {
			t.Errorf("problems = %+v, want a missing checkpoint", out.Problems)
		}
		l.Advance(time.Hour)
	}
}

func TestSelfCheckWarnsAboutOldUnchainedRecords(t *testing.T) {
	l := newAuditFixture(t)
	// Stop creating checkpoints.
	l.execSQL(`UPDATE mesh.work SET due = 'infinity' WHERE kind = 'audit.checkpoint'`)
	for _, c := range []struct {
		after time.Duration
		want  int
	}{{2*time.Hour + 59*time.Minute, 0}, {2 * time.Minute, 1}} {
		l.Advance(c.after)
		found := l.Hosts[0].SelfCheck(t.Context()).Findings
		if len(found) != c.want || (c.want == 1 && (found[0].Check != "audit.unsealed" || found[0].Count != 2 || found[0].Severity != extension.SeverityWarning)) {
			t.Errorf("after another %s: findings = %+v, want %d audit.unsealed warnings", c.after, found, c.want)
		}
	}
	l.execSQL(`UPDATE mesh.work SET due = mesh.mesh_now() WHERE kind = 'audit.checkpoint'`)
	l.Settle()
	if found := l.Hosts[0].SelfCheck(t.Context()).Findings; len(found) != 0 {
		t.Errorf("findings after a checkpoint = %+v, want none", found)
	}
}
