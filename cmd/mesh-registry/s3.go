package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"
	_ "golang.org/x/crypto/x509roots/fallback" // the registry's image has no CA certificates

	"github.com/mesh-control/mesh/registry/server"
	"github.com/mesh-control/mesh/schema"
)

const s3FlagUsage = `JSON file with the url (https://HOST/BUCKET[/PREFIX]), user (access key) and password (secret key) of an S3 bucket`

// readS3Credential returns nil if file is "" or holds no settings. Its errors never quote the file's content.
func readS3Credential(file string) (*schema.Credential, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	if err != nil || len(bytes.TrimSpace(text)) == 0 {
		return nil, err
	}
	var credential schema.Credential
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&credential) != nil {
		return nil, fmt.Errorf("S3 credential %s: expected JSON with the fields url, user, password and, optionally, ca", file)
	}
	if credential == (schema.Credential{}) {
		return nil, nil
	}
	return &credential, nil
}

func copyCommand() *cobra.Command {
	var dir, file string
	cmd := &cobra.Command{
		Use:     "copy",
		Short:   "Copy a registry's directory to an S3 bucket, skipping what the bucket already has",
		Example: "  mesh-registry copy --dir /srv/registry --s3-credential s3.json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			credential, err := readS3Credential(file)
			if err != nil {
				return err
			}
			if credential == nil {
				return fmt.Errorf("S3 credential %s is empty", file)
			}
			status, printed := "the bucket is up to date", time.Now()
			err = server.CopyToS3(cmd.Context(), dir, *credential, func(files int, bytes int64) {
				status = fmt.Sprintf("copied %d files, %s", files, units.HumanSize(float64(bytes)))
				if time.Since(printed) > 2*time.Second {
					fmt.Fprintln(cmd.ErrOrStderr(), status)
					printed = time.Now()
				}
			})
			if err == nil {
				fmt.Fprintln(cmd.OutOrStdout(), status)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory with the registry's data")
	cmd.Flags().StringVar(&file, "s3-credential", "", s3FlagUsage)
	_ = cmd.MarkFlagRequired("dir")
	_ = cmd.MarkFlagRequired("s3-credential")
	return cmd
}
