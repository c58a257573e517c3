package fleet

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/placeflags"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func capacityUsageCommand(a *cli.App) *cobra.Command {
	var since, until string
	var in api.UsageExportIn
	var asCSV bool
	command := &cobra.Command{
		Use:   "usage [--tenant TENANT | --all-tenants] [--since TIME] [--until TIME] [--csv]",
		Short: "Show how much capacity a tenant reserved over a period, in core-hours, GB-hours and device-hours",
		Example: "  mesh capacity usage --tenant acme --since 168h\n" +
			"  mesh capacity usage --all-tenants --since 2027-01-01T00:00:00Z --until 2027-02-01T00:00:00Z --csv",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if in.From, err = parseTimeOrAge("--since", since); err != nil {
				return err
			}
			if in.To, err = parseTimeOrAge("--until", until); err != nil {
				return err
			}
			switch {
			case asCSV && a.Output == "json":
				return cli.UsageError("use either --csv or -o json")
			case asCSV || in.AllTenants || until != "":
				return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					out, err := api.CapacityExport.Do(ctx, client, in)
					if err == nil {
						err = cmp.Or(refuseRounding("--since", since, out.From), refuseRounding("--until", until, out.To))
					}
					if err != nil {
						return err
					}
					return printUsageExport(a, in, out, asCSV)
				})
			}
			return cli.CallAndPrint(a, cmd, api.CapacityUsage, api.UsageIn{Tenant: in.Tenant, From: in.From}, func(out api.UsageOut) {
				cli.PrintTable(a.Stdout, "nothing was reserved", []string{"RESOURCE", "HOURS"}, usageRows(out))
			})
		},
	}
	f := command.Flags()
	f.StringVar(&in.Tenant, "tenant", "", "tenant to report on (default: report on the reservations that have no tenant)")
	f.BoolVar(&in.AllTenants, "all-tenants", false, "report on every tenant, and on the reservations that have none")
	f.StringVar(&since, "since", "24h", "start of the reporting period, as a duration before now (24h) or a timestamp (2027-01-31T08:00:00Z)")
	f.StringVar(&until, "until", "", "end of the reporting period, in the same formats (default: now, or in an export the last completed hour)")
	f.BoolVar(&asCSV, "csv", false, "print comma-separated values, with one row for each tenant and resource")
	return command
}

// parseTimeOrAge parses a timestamp, or a duration before now. It returns the zero time for "".
func parseTimeOrAge(flag, text string) (time.Time, error) {
	offset := text
	if age, err := time.ParseDuration(text); err == nil {
		offset = (-age).String()
	}
	at, err := placeflags.ParseTimeOrOffset(offset)
	if err != nil {
		return at, cli.UsageError("%s %s: expected a duration (24h) or a timestamp (2027-01-31T08:00:00Z)", flag, text)
	}
	return at, nil
}

// refuseRounding fails if a timestamp was rounded. The adjacent period may have been exported while it was still exact, and
// the two would then overlap or leave a gap.
func refuseRounding(flag, text string, rounded time.Time) error {
	if at, err := time.Parse(time.RFC3339, text); err == nil && !at.Equal(rounded) {
		return cli.UsageError("%s %s: usage is stored by hour, and after a week by UTC day; use %s", flag, text, rounded.Format(time.RFC3339))
	}
	return nil
}

func printUsageExport(a *cli.App, in api.UsageExportIn, out api.UsageExportOut, asCSV bool) error {
	if !out.From.Equal(in.From) || !out.To.Equal(in.To) {
		fmt.Fprintf(a.Stderr, "note: usage is stored by hour, and after a week by UTC day, so the period is %s to %s\n",
			out.From.Format(time.RFC3339), out.To.Format(time.RFC3339))
	}
	if out.Complete.Before(out.To) {
		fmt.Fprintf(a.Stderr, "warning: usage after %s is not fully recorded yet\n", out.Complete.UTC().Format(time.RFC3339))
	}
	if asCSV {
		return writeUsageCSV(a.Stdout, out)
	}
	return a.PrintResult(out, func() {
		rows := [][]string{}
		for _, usage := range out.Tenants {
			for _, row := range usageRows(usage) {
				rows = append(rows, append([]string{cmp.Or(usage.Tenant, "-")}, row...))
			}
		}
		cli.PrintTable(a.Stdout, "nothing was reserved", []string{"TENANT", "RESOURCE", "HOURS"}, rows)
	})
}

func usageRows(usage api.UsageOut) [][]string {
	rows := [][]string{}
	for _, resource := range slices.Sorted(maps.Keys(usage.Used)) {
		amount, unit := convertResourceHours(resource, usage.Used[resource])
		rows = append(rows, []string{resource, fmt.Sprintf("%.1f %s", amount, unit)})
	}
	return rows
}

// convertResourceHours converts accumulated usage to a unit that suits the resource.
func convertResourceHours(resource string, hours float64) (amount float64, unit string) {
	switch resource {
	case "cpu":
		return hours / 1000, "core hours"
	case "memory", "disk":
		return hours / 1e9, "GB hours"
	}
	return hours, "hours"
}

func writeUsageCSV(w io.Writer, out api.UsageExportOut) error {
	var text strings.Builder
	text.WriteString("tenant,resource,amount,unit,since,until\n")
	for _, usage := range out.Tenants {
		for _, resource := range slices.Sorted(maps.Keys(usage.Used)) {
			amount, unit := convertResourceHours(resource, usage.Used[resource])
			fmt.Fprintf(&text, "%s,%s,%.6f,%s,%s,%s\n",
				csvText(usage.Tenant), csvText(resource), amount, unit, out.From.Format(time.RFC3339), out.To.Format(time.RFC3339))
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// convertedBySpreadsheets matches text that may be read as a formula, a number, a Boolean, or a date such as mar-1.
var convertedBySpreadsheets = regexp.MustCompile(`(?i)^(\PL|(true|false)$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*\W*\d[\W\d]*$)`)

// csvText returns a CSV field that a spreadsheet reads as text. Removing one leading apostrophe restores the value.
// Unlike encoding/csv, it always adds quotes, because some spreadsheets also split at semicolons and tabs.
func csvText(value string) string {
	if convertedBySpreadsheets.MatchString(value) {
		value = "'" + value
	}
	return `"` + strings.ReplaceAll(value, `"`, `""`) + `"`
}
