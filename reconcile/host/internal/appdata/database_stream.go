package appdata

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// databaseStream serves an operator's stream to one database.
type databaseStream struct {
	databaseCopier
	grant command.DatabaseGrant
}

func (r *Runner) openDatabase(module string, part command.BackupPart) databaseCopier {
	return databaseCopier{task: &task{Runner: r, Module: module}, part: part.BackupPart}
}

// ServeDatabase is the program of a [command.TunnelDatabase]. It changes no database, so it can run beside the module's commands.
func (r *Runner) ServeDatabase(ctx context.Context, grant command.DatabaseGrant, stdio stream.Stdio) error {
	d := databaseStream{r.openDatabase(grant.Module, grant.Part), grant}
	if err := d.selectExtra(ctx, stdio.Stderr); err != nil {
		return err
	}
	switch grant.Operation {
	case command.DatabaseConnect:
		return d.printLogin(stdio.Stdout)
	case command.DatabaseExport:
		return d.export(ctx, stdio.Stdout)
	case command.DatabaseUpload:
		return d.receive(ctx, stdio.Stdin, stdio.Stdout)
	case command.DatabaseDiscard:
		return d.discard()
	case command.DatabaseFollow:
		return d.follow(ctx, stdio.Stdout)
	}
	return command.Refuse(command.Malformed, "this host does not support the operation %q; upgrade it", grant.Operation)
}

// selectExtra switches to the extra database that the grant names. For an export of the main one, it notes what the dump lacks.
func (d *databaseStream) selectExtra(ctx context.Context, notes io.Writer) error {
	isExport := d.grant.Operation == command.DatabaseExport
	if d.grant.Upload != "" || (d.grant.Extra == "" && !isExport) {
		return nil
	}
	extras, err := d.listExtras(ctx, d.grant.Part)
	switch list := strings.Join(extras, ", "); {
	case err != nil:
		return err
	case slices.Contains(extras, d.grant.Extra):
		d.part.Name = grants.ExtraName(d.part.Name, d.grant.Extra)
	case d.grant.Extra != "":
		return command.Refuse(command.Refused, "%s has no extra %s database %q; it has %s", d.Module, d.grant.Provision, d.grant.Extra, cmp.Or(list, "none"))
	case list != "":
		fmt.Fprintf(notes, "note: the dump has only the main database; export the others with --database: %s\n", list)
	}
	return nil
}

// logins returns the provider's grants for the database. The error may concern another module's.
func (d databaseStream) logins() ([]grants.Grant, error) {
	all, _, err := grants.Read(d.Machine.Path(d.grant.Grants))
	return slices.DeleteFunc(all, func(g grants.Grant) bool { return g.Database != d.grant.Part.Name }), err
}

func (d databaseStream) printLogin(to io.Writer) error {
	logins, err := d.logins()
	for _, g := range slices.Backward(logins) {
		if g.Consumer == d.Module {
			return json.NewEncoder(to).Encode(api.DatabaseLogin{
				Provision: d.grant.Provision, Database: d.part.Name, User: g.User, Password: g.Password, Port: d.grant.Port,
			})
		}
	}
	return errors.Join(fmt.Errorf("no replica of %s has a login for the %s; run mesh deploy %[1]s", d.Module, d.part), err)
}
