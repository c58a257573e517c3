package reconcile_test

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// This loads the configuration from the controller's module.json, expanded for a node at 10.0.0.5.
func TestLoadControllerModuleConfig(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../modules/controller/module.json")
	if err != nil {
		t.Fatal(err)
	}
	module, err := schema.ParseModule("module.json", text)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	values := map[string]string{"node.address": "10.0.0.5"}
	for name, setting := range module.Settings {
		values[name] = strings.Trim(string(setting.Default), `"`)
	}
	content := regexp.MustCompile(`\$\{([^}]+)\}`).ReplaceAllStringFunc(module.Resources[0].Command[2], func(reference string) string {
		name := reference[2 : len(reference)-1]
		if secret := regexp.MustCompile(`^secret\.(.+)\.path$`).FindStringSubmatch(name); secret != nil {
			return filepath.Join(dir, secret[1])
		}
		return values[name]
	})
	authority, err := pki.NewCA("lab")
	if err != nil {
		t.Fatal(err)
	}
	certificate, key, err := authority.Issue("controller", []string{pki.ControllerName})
	if err != nil {
		t.Fatal(err)
	}
	signing, err := x509.MarshalPKCS8PrivateKey(reconciletest.Key(t))
	if err != nil {
		t.Fatal(err)
	}
	signingKey := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: signing})
	credential, err := json.Marshal(schema.Credential{URL: "amqps://controller:x@10.0.0.5:5671/", Fingerprint: "sha256:aa"})
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string][]byte{
		"config": []byte(content), "database": credential, "broker": credential, "broker-admin": credential, "ca": certificate,
		"certificate": certificate, "certificate-key": key, "declaration-key": signingKey, "registry-key": signingKey,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), value, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	config, err := reconcile.Load(filepath.Join(dir, "config"))
	if err != nil {
		t.Fatal(err)
	}
	if config.Address != "10.0.0.5:7443" {
		t.Errorf("Address = %q, want 10.0.0.5:7443", config.Address)
	}
	if pin := pki.ChainFingerprint(config.Certificate); pin != pki.Fingerprint(authority.Cert) {
		t.Errorf("pin = %s, want the CA's fingerprint", pin)
	}
	t.Run("weights override the strategy", func(t *testing.T) {
		t.Parallel()
		load := func(weights string) (reconcile.Config, error) {
			return reconcile.Load(strings.NewReplacer(`"pack"`, `"spread"`, `"placingWeights": "`, `"placingWeights": "`+weights).Replace(content))
		}
		got, err := load("binpack=0.5, racks.cool=-2")
		if want := map[string]float64{"spread": 1, "binpack": 0.5, "racks.cool": -2}; err != nil || !maps.Equal(got.Scheduler.Weights, want) {
			t.Errorf("Weights = %v, %v; want %v", got.Scheduler.Weights, err, want)
		}
		for _, invalid := range []string{"spread", "=1", "spread=NaN", "spread=inf"} {
			_, err := load(invalid)
			expectErrorContaining(t, err, "SCORER=NUMBER")
		}
	})
	t.Run("credentials share a file", func(t *testing.T) {
		t.Parallel()
		shared, err := reconcile.Load(strings.ReplaceAll(content, filepath.Join(dir, "broker-admin"), filepath.Join(dir, "broker")))
		if err != nil || shared.Broker.URL != config.Broker.URL {
			t.Errorf("Broker.URL = %q, %v, want %q", shared.Broker.URL, err, config.Broker.URL)
		}
	})
}
