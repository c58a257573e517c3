// Package acmeoffer offers a new mesh certificates from Let's Encrypt, for mesh setup and mesh-genesis install.
package acmeoffer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The default ACME CA.
const (
	LetsEncrypt      = "https://acme-v02.api.letsencrypt.org/directory"
	LetsEncryptTerms = "https://letsencrypt.org/repository/"
)

// Offer holds the flags about certificates.
type Offer struct {
	agreed bool
	caFile string
	given  api.ACME
}

// AddFlags registers the flags.
func (o *Offer) AddFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&o.agreed, "agree-tos", false, "get certificates from Let's Encrypt or --acme-directory, and accept that CA's terms ("+LetsEncryptTerms+")")
	flags.StringVar(&o.given.Email, "email", "", "contact address for the CA")
	flags.StringVar(&o.given.Directory, "acme-directory", "", "directory URL of an ACME CA other than Let's Encrypt")
	flags.StringVar(&o.caFile, "acme-directory-ca", "", "PEM file with the root of a private ACME server's own certificate")
}

// Requested reports whether any of the flags was given.
func (o *Offer) Requested() bool { return o.agreed || o.given.Email+o.given.Directory+o.caFile != "" }

// Prepare checks the flags and reads their file. Call it before anything is installed.
func (o *Offer) Prepare(canAsk bool) error {
	if o.Requested() && !o.agreed && !canAsk {
		return errors.New("pass --agree-tos to accept the CA's terms of service")
	}
	if o.caFile == "" {
		return nil
	}
	text, err := input.ReadFile(o.caFile, 64<<10)
	if err != nil {
		return fmt.Errorf("--acme-directory-ca: %w", err)
	}
	o.given.CA = string(text)
	return nil
}

// Apply turns ACME on if the user accepts the CA's terms, by the flag or through ask. Existing settings stay, unless a flag
// replaces them. It returns the directory in use, or "".
func (o *Offer) Apply(ctx context.Context, controller api.Caller, out io.Writer, ask func(question string) (bool, error)) (string, error) {
	list, err := api.CertificateList.Do(ctx, controller, api.None{})
	if err != nil {
		return "", fmt.Errorf("read the ACME settings: %w", err)
	}
	current := *cmp.Or(list.ACME, &api.ACME{})
	next := current
	if next.Directory = cmp.Or(o.given.Directory, current.Directory, LetsEncrypt); next.Directory != current.Directory {
		next.CA = ""
	}
	next.Email, next.CA = cmp.Or(o.given.Email, next.Email), cmp.Or(o.given.CA, next.CA)
	agreed := o.agreed || next.Directory == current.Directory
	if !agreed {
		if agreed, err = ask(question(next.Directory)); err != nil {
			return "", err
		}
	}
	// Storing the same settings again would retry failed orders, which count against the CA's limits.
	if changed := next.Directory != current.Directory || next.Email != current.Email || next.CA != current.CA; agreed && changed {
		if _, err := api.CertificateACME.Do(ctx, controller, api.CertificateACMEIn{ACME: &next}); err != nil {
			return "", err
		}
		current = next
	}
	if current.Directory == "" {
		fmt.Fprintf(out, "browsers will not trust this mesh's certificates. To use Let's Encrypt, read %s and run: mesh cert acme --agree-tos\n", LetsEncryptTerms)
	} else {
		fmt.Fprintln(out, "certificates come from", current.Directory)
	}
	return current.Directory, nil
}

func question(directory string) string {
	if directory != LetsEncrypt {
		return "Get certificates from " + directory + ", and accept that CA's terms of service?"
	}
	return "Let's Encrypt issues free certificates that browsers trust, and publishes their host names.\n" +
		"Its terms are at " + LetsEncryptTerms + "\nAccept the terms, and use Let's Encrypt?"
}
