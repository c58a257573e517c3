package views

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/git/gitref"
	"github.com/mesh-control/mesh/reconcile/api"
)

// PrintEnvironments prints a table of environments.
func PrintEnvironments(a *cli.App, all []api.Environment) {
	var rows [][]string
	for _, e := range all {
		ref := cmp.Or(strings.TrimPrefix(e.Ref, "refs/heads/"), "HEAD")
		rows = append(rows, []string{e.Name, e.URL, ref, e.State, cli.OrDash(strings.Join(e.Modules, ",")), environmentNote(e)})
	}
	cli.PrintTable(a.Stdout, "no environments", []string{"ENVIRONMENT", "REPOSITORY", "REF", "STATE", "MODULES", "NOTE"}, rows)
}

func environmentNote(e api.Environment) string {
	var notes []string
	switch {
	case e.DeleteAfter != nil:
		return "data is deleted after " + e.DeleteAfter.UTC().Format(time.RFC3339)
	case e.Removed:
		return "data is kept"
	case e.Name == api.Previews:
		notes = append(notes, fmt.Sprintf("limit %d; grace %s", e.Limit, time.Duration(e.Grace)*time.Second))
	}
	if e.Auto != "" {
		notes = append(notes, "auto "+e.Auto)
	}
	if len(e.Allow) > 0 {
		notes = append(notes, "allows "+strings.Join(e.Allow, ", "))
	}
	if e.Message != "" {
		notes = append(notes, e.Message)
	}
	return strings.Join(notes, "; ")
}

// PrintRepositories prints a table of watched repositories.
func PrintRepositories(a *cli.App, repositories []api.Repository) {
	rows := make([][]string, 0, len(repositories))
	for _, r := range repositories {
		ref := r.Ref
		if ref == "" {
			ref = "HEAD"
		}
		if gitref.Version(r.Ref, r.HeadRef) != nil {
			ref += " (" + strings.TrimPrefix(r.HeadRef, "refs/tags/") + ")"
		}
		message := cli.ShortHashes(launch.RepositoryMessage(r))
		rows = append(rows, []string{r.URL, ref, r.State, cli.ShortID(r.Commit), strconv.Itoa(r.Modules), cli.TimeAgo(r.LastSuccess), message})
	}
	cli.PrintTable(a.Stdout, "no repositories; add one with mesh repo add URL",
		[]string{"REPOSITORY", "REF", "STATE", "COMMIT", "MODULES", "READ", "NOTE"}, rows)
}

// WarnIfCatalogueDown prints a warning if the catalogue is not polling repositories.
func WarnIfCatalogueDown(a *cli.App, c api.Catalogue) {
	if c.State != api.CatalogueOK {
		fmt.Fprintf(a.Stderr, "catalogue %s: %s\n", c.State, c.Message)
	}
}

// PrintWebhookCounts prints the number of incoming webhooks for each outcome.
func PrintWebhookCounts(a *cli.App, heading string, notices []api.NoticeCount) {
	if len(notices) == 0 {
		return
	}
	fmt.Fprintln(a.Stdout, heading)
	rows := make([][]string, 0, len(notices))
	for _, n := range notices {
		rows = append(rows, []string{n.Outcome, n.Forge, fmt.Sprint(n.Count), cli.TimeAgo(n.Last), cli.OrDash(n.Subject)})
	}
	cli.PrintTable(a.Stdout, "", []string{"OUTCOME", "FORGE", "COUNT", "LAST", "SUBJECT"}, rows)
}

// PrintUnreadRepositories reports the repositories that the catalogue could not read.
func PrintUnreadRepositories(a *cli.App, unread []api.Repository) {
	for _, r := range unread {
		read := "last read " + cli.TimeAgo(r.LastSuccess)
		if r.LastSuccess.IsZero() {
			read = "never read"
		}
		fmt.Fprintf(a.Stderr, "%s is %s, %s: %s\n", r.URL, r.State, read, cli.ShortHashes(launch.RepositoryMessage(r)))
	}
}

// SourceNote explains the state of a module's source and build.
func SourceNote(m api.ModuleStatus) string {
	switch {
	case m.Error != "":
		return cli.FirstLine(m.Error)
	case len(m.Reasons) > 0:
		return cli.JoinReasons(m.Reasons)
	}
	return cli.OrDash(m.Suspended)
}
