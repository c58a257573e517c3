package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/promconfig"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func monitoringCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "monitoring", Short: "Set up Prometheus and Grafana to monitor the mesh"}
	printer := func(use, format, file, short string, text func(*cobra.Command) (string, error)) *cobra.Command {
		return &cobra.Command{
			Use: use, Short: short, Example: "  mesh monitoring " + use + " > " + file, Args: cobra.NoArgs,
			Annotations: map[string]string{cli.OutputFormatsAnnotation: format},
			RunE: func(cmd *cobra.Command, _ []string) error {
				out, err := text(cmd)
				if err == nil {
					_, err = io.WriteString(a.Stdout, out)
				}
				return err
			},
		}
	}
	root.AddCommand(monitoringInitCommand(a),
		printer("scrape-config", "yaml", promconfig.ConfigFile, "Print a Prometheus configuration that scrapes this mesh",
			func(*cobra.Command) (string, error) { return prometheusConfig(a) }),
		printer("rules", "yaml", promconfig.RulesFile, "Print the Prometheus alert rules",
			func(*cobra.Command) (string, error) { return promconfig.Rules, nil }),
		printer("grafana", "json", promconfig.GrafanaFile, "Print the Grafana dashboard",
			func(*cobra.Command) (string, error) { return promconfig.Grafana, nil }),
		printer("ca", "pem", promconfig.CAFile, "Print the CA certificate with which Prometheus verifies the controller",
			func(cmd *cobra.Command) (string, error) { return controllerCA(a, cmd) }))
	return root
}

func prometheusConfig(a *cli.App) (string, error) {
	file, err := apiclient.ReadContext(a.ContextFile(a.ContextPath))
	if err != nil {
		return "", err
	}
	return promconfig.Config(file.Mesh, file.URL, api.FleetMetricsPath, api.MetricsTargetsPath)
}

func controllerCA(a *cli.App, cmd *cobra.Command) (pem string, err error) {
	err = a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		out, err := api.MonitoringCA.Do(ctx, client, api.None{})
		if err != nil {
			return err
		}
		pem = out.PEM
		return nil
	})
	return pem, err
}

func monitoringInitCommand(a *cli.App) *cobra.Command {
	var operator string
	cmd := &cobra.Command{
		Use:   "init DIR [--operator NAME]",
		Short: "Create a token for Prometheus, and write its configuration, alert rules and a Grafana dashboard",
		Long: "Create an operator that may only read metrics, and write its token to DIR with the CA certificate,\n" +
			"a Prometheus configuration, alert rules and a Grafana dashboard. No file is overwritten.",
		Example: "  mesh monitoring init /etc/prometheus/mesh",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ca, err := controllerCA(a, cmd)
			if err != nil {
				return err
			}
			config, err := prometheusConfig(a)
			if err != nil {
				return err
			}
			// The token cannot be retrieved again, so it is issued only once all files exist.
			dir, tokenFile := args[0], filepath.Join(args[0], promconfig.TokenFile)
			undo, err := createFiles(dir, []newFile{
				{promconfig.ConfigFile, config, 0o644}, {promconfig.RulesFile, promconfig.Rules, 0o644},
				{promconfig.GrafanaFile, promconfig.Grafana, 0o644}, {promconfig.CAFile, ca, 0o644}, {promconfig.TokenFile, "", 0o600},
			})
			if err == nil {
				err = issueScraperToken(a, cmd, operator, tokenFile)
			}
			if err != nil {
				undo()
				return err
			}
			return a.PrintDone("created operator %s; the user that runs Prometheus must be able to read %s\n"+
				"start Prometheus: prometheus --config.file %s\nimport into Grafana: %s",
				operator, tokenFile, filepath.Join(dir, promconfig.ConfigFile), filepath.Join(dir, promconfig.GrafanaFile))
		},
	}
	cmd.Flags().StringVar(&operator, "operator", "prometheus", "name of the operator to create")
	return cmd
}

func issueScraperToken(a *cli.App, cmd *cobra.Command, operator, path string) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		issued, err := api.OperatorAdd.Do(ctx, client, api.OperatorAddIn{Name: operator, Grants: []api.Grant{{Role: api.RoleMetricsScraper}}})
		if api.HasCode(err, api.CodeConflict) {
			return &cli.ExitError{
				Code: cli.ExitFailed, Message: "operator " + operator + " already exists",
				Hints: []string{"choose another name with --operator, or revoke its token with mesh operator rm " + operator},
			}
		}
		if err != nil {
			return err
		}
		return os.WriteFile(path, []byte(issued.Token+"\n"), 0o600)
	})
}

type newFile struct {
	name, content string
	mode          os.FileMode
}

// createFiles creates files that must not exist yet. undo removes those that it created, and is valid even after an error.
func createFiles(dir string, files []newFile) (undo func(), err error) {
	var created []string
	undo = func() {
		for _, path := range created {
			_ = os.Remove(path)
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return undo, err
	}
	for _, f := range files {
		path := filepath.Join(dir, f.name)
		out, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, f.mode)
		if errors.Is(err, os.ErrExist) {
			return undo, &cli.ExitError{Code: cli.ExitFailed, Message: path + " already exists", Hints: []string{"choose an empty directory"}}
		}
		if err != nil {
			return undo, err
		}
		created = append(created, path)
		_, err = out.WriteString(f.content)
		if err = errors.Join(err, out.Close()); err != nil {
			return undo, fmt.Errorf("write %s: %w", path, err)
		}
	}
	return undo, nil
}
