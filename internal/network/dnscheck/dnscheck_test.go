package dnscheck

import (
	"context"
	"strings"
	"testing"
)

type fixedResolver []string

func (r fixedResolver) LookupHost(context.Context, string) ([]string, error) { return r, nil }

func TestDescribeRecognisesCloudflare(t *testing.T) {
	for _, c := range []struct{ host, address, wantSuffix string }{
		{"shop.example.org", "192.0.2.1", "points at an ingress"},
		{"shop.example.org", "192.0.2.9", "which must forward to 192.0.2.1"},
		{"shop.example.org", "104.21.3.4", "trusted-proxies=cloudflare"},
		{"shop.example.co.uk", "2606:4700::1", "trusted-proxies=cloudflare"},
		{"shop.apps.example.org", "172.67.1.1", "only one level below example.org"},
	} {
		if got := Describe(t.Context(), fixedResolver{c.address}, c.host, []string{"192.0.2.1"}); !strings.HasSuffix(got, c.wantSuffix) {
			t.Errorf("%s at %s = %q, want it to end with %q", c.host, c.address, got, c.wantSuffix)
		}
	}
}

func TestDescribeNamesAFurtherRecord(t *testing.T) {
	got := Describe(t.Context(), fixedResolver{"192.0.2.1", "2001:db8::9"}, "shop.example.org", []string{"192.0.2.1"})
	if want := "points at an ingress, and also at 2001:db8::9;"; !strings.HasPrefix(got, want) {
		t.Errorf("description = %q, want it to start with %q", got, want)
	}
}

func TestDescribeDoesNotCallALocalhostNamePrivate(t *testing.T) {
	got := Describe(t.Context(), fixedResolver{}, "shop.localhost", nil)
	if want := "resolves only on the node, but anyone who reaches the ingress can request it"; got != want {
		t.Errorf("description = %q, want %q", got, want)
	}
}
