package inventory

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// workAccounts names the reconciler that keeps the broker's host and builder accounts in sync with the
// database.
const workAccounts = "broker.accounts"

const (
	accountSyncInterval = time.Minute
	// orphanGrace is how long to wait before deleting a broker account that has no database row. The wait
	// protects a new account whose row has not been committed yet.
	orphanGrace = 10 * time.Minute
)

// PutAccount creates or replaces the broker account of a node's host or builder, closing the old account's
// connections. It writes the database row first, which locks out concurrent changes. The caller must roll
// back tx on error.
func PutAccount(ctx context.Context, tx pgx.Tx, admin bus.Admin, node string, account bus.Account) error {
	var err error
	if account.PasswordHash, err = bus.HashPassword(account.Password); err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.accounts (name, node, password_hash) VALUES ($1, $2, $3)
ON CONFLICT (name) DO UPDATE SET password_hash = excluded.password_hash`, account.Name, node, account.PasswordHash)
	if err != nil {
		return fmt.Errorf("record broker account %s: %w", account.Name, err)
	}
	if err := admin.DeleteAccount(ctx, account.Name); err != nil {
		return err
	}
	return admin.PutAccount(ctx, account)
}

// accountRow is the desired state of a broker account.
type accountRow struct {
	Name, Node string
	Hash       *string
}

// toBrokerAccount returns the account with the permissions of a host or builder.
func (a accountRow) toBrokerAccount() bus.Account {
	account := bus.NodeAccount(a.Node, "")
	if a.Name == bus.BuilderName(a.Node) {
		account = bus.BuilderAccount(a.Node, "")
	}
	account.PasswordHash = *a.Hash
	return account
}

// loadAccounts returns the accounts recorded in the database, and the broker's password hashes by account
// name.
func (i *Inventory) loadAccounts(ctx context.Context, q Queryer) (inDatabase []accountRow, brokerPasswordHashes map[string]string, err error) {
	rows, err := q.Query(ctx, `SELECT name, node, password_hash FROM mesh.accounts ORDER BY name`)
	if err == nil {
		inDatabase, err = pgx.CollectRows(rows, pgx.RowToStructByPos[accountRow])
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read broker accounts from the database: %w", err)
	}
	brokerPasswordHashes, err = i.config.Admin.PasswordHashes(ctx)
	return inDatabase, brokerPasswordHashes, err
}

// syncAccounts makes the broker's accounts match the database. It recreates missing accounts, including the
// controller's own. It deletes any host or builder account that the database does not list. It also
// restores the queues' policy.
func (i *Inventory) syncAccounts(ctx context.Context, run *extension.Run, _ string) (string, error) {
	wanted, onBroker, err := i.loadAccounts(ctx, run.Store)
	if err != nil {
		return "", err
	}
	problems := []error{i.config.Admin.EnsurePolicy(ctx)}
	if controller := i.config.Account; controller != nil && onBroker[controller.Name] == "" {
		i.config.Log.Warn("recreating the controller's missing broker account")
		problems = append(problems, i.config.Admin.PutAccount(ctx, *controller))
	}
	for _, account := range wanted {
		hash := onBroker[account.Name]
		delete(onBroker, account.Name)
		if hash != "" && account.Name == bus.BuilderName(account.Node) { // an account from an earlier release may not read inspections
			problems = append(problems, i.config.Admin.EnsurePermissions(ctx, bus.BuilderAccount(account.Node, "")))
		}
		switch {
		case hash == "" && account.Hash != nil:
			problems = append(problems, i.recreateAccount(ctx, run, account.Name))
		case hash != "" && account.Hash == nil:
			problems = append(problems, run.Tx(ctx, func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, `UPDATE mesh.accounts SET password_hash = $2 WHERE name = $1 AND password_hash IS NULL`, account.Name, hash)
				return err
			}))
		}
	}
	problems = append(problems, i.deleteOrphanedAccounts(ctx, onBroker, run.Clock.Now()))
	return extension.Done, errors.Join(problems...)
}

// recreateAccount recreates an account that is in the database but missing from the broker. It does nothing
// if the account was created or deleted concurrently.
func (i *Inventory) recreateAccount(ctx context.Context, run *extension.Run, name string) error {
	return run.Tx(ctx, func(tx pgx.Tx) error {
		rows, err := tx.Query(ctx, `SELECT name, node, password_hash FROM mesh.accounts WHERE name = $1 FOR UPDATE`, name)
		if err != nil {
			return fmt.Errorf("read broker account %s from the database: %w", name, err)
		}
		account, err := pgx.CollectExactlyOneRow(rows, pgx.RowToStructByPos[accountRow])
		if errors.Is(err, pgx.ErrNoRows) || (err == nil && account.Hash == nil) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read broker account %s from the database: %w", name, err)
		}
		if _, err := i.config.Admin.Account(ctx, name); !errors.Is(err, bus.ErrNotFound) {
			return err
		}
		i.config.Log.Warn("recreating missing broker account", "account", name)
		return i.config.Admin.PutAccount(ctx, account.toBrokerAccount())
	})
}

// deleteOrphanedAccounts deletes host and builder accounts that exist on the broker but not in the database.
// It skips accounts that have been orphaned for less than orphanGrace.
func (i *Inventory) deleteOrphanedAccounts(ctx context.Context, unrecorded map[string]string, now time.Time) error {
	var problems []error
	stray := map[string]time.Time{}
	for name := range unrecorded {
		if !bus.IsMachine(name) {
			continue
		}
		since, known := i.orphanedSince[name]
		if !known {
			since = now
		}
		if now.Sub(since) < orphanGrace {
			stray[name] = since
			continue
		}
		i.config.Log.Warn("deleting orphaned broker account", "account", name)
		problems = append(problems, i.config.Admin.DeleteAccount(ctx, name))
	}
	i.orphanedSince = stray
	return errors.Join(problems...)
}

// checkAccounts reports missing broker accounts that cannot be restored automatically. The controller can
// recreate an account only if it has the password hash.
func (i *Inventory) checkAccounts(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
	defer cancel()
	wanted, onBroker, err := i.loadAccounts(ctx, c.Store)
	if err != nil {
		return []api.Finding{{
			Check: "broker.accounts", Severity: extension.SeverityWarning, Message: "cannot list the broker's accounts: " + err.Error(),
			Fix: "check that the broker's management API is reachable and that the controller's broker-admin secret is correct",
		}}, nil
	}
	var findings []api.Finding
	for _, account := range wanted {
		if onBroker[account.Name] != "" || account.Hash != nil {
			continue
		}
		fix := "mesh node invite " + account.Node + " --rejoin, then run the printed command on the machine"
		if strings.HasPrefix(account.Name, bus.BuilderName("")) {
			fix = "mesh builder issue --node " + account.Node + ", then " + hint.Apply("builder")
		}
		findings = append(findings, api.Finding{
			Check: "broker.accounts", Severity: extension.SeverityError, Fix: fix,
			Message: "the broker has no account " + account.Name + ", and Mesh does not know its password and so cannot recreate it",
		})
	}
	return findings, nil
}
