package appdata

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http/httputil"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// The scripts for a copy that an operator reads. Its role is no member of the module's, so it cannot connect to the module's
// database. It bypasses row security, because the policies name the module's role and would hide rows. Its search path names
// that role in place of "$user". Autovacuum gathers its statistics, so that the operator does not wait for them.
const (
	createScratchSQL = dropRestoredSQL + `
CREATE ROLE :"restored" LOGIN BYPASSRLS CONNECTION LIMIT 8;
ALTER ROLE :"restored" SET synchronous_commit = off;
SELECT concat(format('CREATE DATABASE %I OWNER %1$I TEMPLATE template0', :'restored'),
  ' LOCALE_PROVIDER icu ICU_LOCALE ' || quote_literal(nullif(:'icu', ''))) \gexec
REVOKE ALL ON DATABASE :"restored" FROM PUBLIC;
ALTER DATABASE :"restored" SET search_path = :"owner", public;`
	// openScratchSQL makes a write fail that was meant for the module's database. The password is not a variable, because every
	// user of the node can read psql's arguments.
	openScratchSQL = `
ALTER ROLE :"restored" SET default_transaction_read_only = on;
ALTER ROLE :"restored" PASSWORD '%s';`
)

// ExportPastDatabase prints a saved dump. It has the format of any other export, so it needs no server and no scratch space.
func (r *Runner) ExportPastDatabase(ctx context.Context, grant command.PastGrant, stdio stream.Stdio) error {
	return r.readPast(ctx, grant, func(ctx context.Context, t *task) error {
		part := grant.Database.Part
		for _, extra := range part.Extras {
			if grant.Database.Extra == "" {
				fmt.Fprintf(stdio.Stderr, "note: the dump has only the main database; export %s with --database %[1]s\n", extra.Name)
			}
		}
		return t.copyDump(ctx, selectDump(*grant.Database).BackupPart, stdio.Stdout)
	})
}

// selectDump returns the main or extra database that a grant selects, as a part of its own.
func selectDump(grant command.DatabaseGrant) command.BackupPart {
	main := grant.Part
	for _, extra := range grant.Part.Extras {
		if extra.Name == grant.Extra {
			return extraPart(main, extra)
		}
		main.Bytes -= extra.Bytes
	}
	main.Extras = nil
	return main
}

// OpenPastDatabase loads a saved dump into scratch space, and prints an [api.DatabaseLogin] for it. It deletes the copy once its
// input or ctx has ended.
func (r *Runner) OpenPastDatabase(ctx context.Context, grant command.PastGrant, stdio stream.Stdio, ready func(port uint16)) error {
	part, id := selectDump(*grant.Database), newScratchID()
	release, err := r.claimScratch(ctx, id, scratchRecord{Database: &part})
	if err != nil {
		return err
	}
	defer release()
	var opened scratchDatabase = &postgresScratch{owner: grant.Database.Part.Name}
	if part.Tool != "" {
		opened = &toolScratch{tool: part.Tool}
	}
	defer opened.close()

	var login api.DatabaseLogin
	err = r.readPast(ctx, grant, func(ctx context.Context, t *task) error {
		defer reportProgress(ctx, stdio.Stderr, grant.Backup, part.Bytes, t.dumpRead.Bytes)()
		return t.whileLoadFits(ctx, part, func(ctx context.Context) (err error) {
			login, err = opened.load(ctx, databaseCopier{task: t, part: part.BackupPart, id: id})
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("load the %s of backup %s: %w", part, grant.Backup, err)
	}
	ready(login.Port)
	login.Provision = grant.Database.Provision
	login.Port = grant.Database.Port
	if err := json.NewEncoder(stdio.Stdout).Encode(login); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, stdio.Stdin) // fails once the client has left
	return err
}

// scratchDatabase is the copy of a dump that an operator reads.
type scratchDatabase interface {
	// load returns a login without a port if the copy is on the provider's own server.
	load(ctx context.Context, d databaseCopier) (api.DatabaseLogin, error)
	// close ends the processes that serve the copy.
	close()
}

// postgresScratch is a database on the provider's server.
type postgresScratch struct{ owner string }

func (p *postgresScratch) close() {}

func (p *postgresScratch) load(ctx context.Context, d databaseCopier) (none api.DatabaseLogin, _ error) {
	download := d.startDownload(ctx, d.part)
	defer download.close() //nolint:errcheck // the load reports a failed read
	d.prefetched = newPrefetchedDump(download)
	if err := d.createRoles(ctx); err != nil {
		return none, err
	}
	// The schema is read beside the load, unless that needs its locale.
	readSchema := sync.OnceValues(func() (string, error) { return d.readSchema(ctx) })
	var reading sync.WaitGroup
	defer reading.Wait()
	reading.Go(func() { _, _ = readSchema() })
	var locale string
	if d.part.ICU {
		script, err := readSchema()
		if err != nil {
			return none, err
		}
		locale = dumpedICULocale(script)
	}
	err := p.create(ctx, d, locale, d.loadAtOnce)
	if err != nil && ctx.Err() == nil && p.create(ctx, d, locale, d.loadWithSearchPath) == nil {
		err = nil
	}
	if err != nil {
		return none, fmt.Errorf("%w; mesh database export --at writes the dump to a file", err)
	}
	script, err := readSchema()
	if err != nil {
		return none, err
	}
	if err := d.applySettings(ctx, entriesOfType(script, "DATABASE PROPERTIES")); err != nil {
		return none, err
	}
	login := api.DatabaseLogin{Database: d.restoredName(), User: d.restoredName(), Password: rand.Text()}
	return login, d.administer(ctx, fmt.Sprintf(openScratchSQL, login.Password))
}

func (p *postgresScratch) create(ctx context.Context, d databaseCopier, icuLocale string, restore loader) error {
	if _, err := d.psql(ctx, "postgres", createScratchSQL, "icu="+icuLocale, "owner="+p.owner); err != nil {
		return err
	}
	return d.load(ctx, restore, d.restoredName())
}

// toolScratch is the temporary server of [databasetool.Open].
type toolScratch struct {
	tool string
	stop func() // nil until the tool has started
}

func (s *toolScratch) close() {
	if s.stop != nil {
		s.stop()
	}
}

func (s *toolScratch) load(ctx context.Context, d databaseCopier) (none api.DatabaseLogin, _ error) {
	input, output := s.start(ctx, toolCopier{d, s.tool})
	defer context.AfterFunc(ctx, func() { input.Close() })() // which stops the tool
	chunks := httputil.NewChunkedWriter(input)
	sendErr := d.copyDump(ctx, d.part, chunks)
	if sendErr == nil {
		sendErr = chunks.Close()
	}
	if sendErr != nil {
		input.Close()
	}
	var login databasetool.Scratch
	err := json.NewDecoder(output).Decode(&login)
	if sendErr != nil && !errors.Is(sendErr, io.ErrClosedPipe) {
		return none, errors.Join(sendErr, err)
	}
	if err := cmp.Or(err, sendErr); err != nil {
		return none, err
	}
	if login.Port == 0 {
		return none, fmt.Errorf("%s has not named the port of a temporary server", s.tool)
	}
	return api.DatabaseLogin{Database: d.part.Name, User: login.User, Password: login.Password, Port: login.Port}, nil
}

// start runs the tool. Reading its output returns the error with which it has exited.
func (s *toolScratch) start(ctx context.Context, t toolCopier) (input *io.PipeWriter, output io.Reader) {
	stdin, input := io.Pipe()
	reader, stdout := io.Pipe()
	// The tool outlasts the load, and gets time to stop its server and delete the files, also if the client has left.
	ctx, kill := context.WithCancel(context.WithoutCancel(ctx))
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		err := t.exec(ctx, stdin, stdout, t.tool, databasetool.Open, t.part.Name, t.restoreID())
		stdin.Close()
		stdout.CloseWithError(cmp.Or(err, fmt.Errorf("%s has exited without a login", t.tool)))
	}()
	s.stop = func() {
		defer kill()
		defer time.AfterFunc(scratchCleanupTimeout, kill).Stop()
		input.Close()
		reader.Close()
		<-exited
	}
	return input, reader
}
