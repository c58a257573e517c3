package acmeoffer

import (
	"context"
	"encoding/json"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// settingsStore is a controller that only stores the settings.
type settingsStore struct{ current, written *api.ACME }

func (s *settingsStore) Post(_ context.Context, path string, body []byte) ([]byte, error) {
	if path == api.CertificateList.Path() {
		return json.Marshal(api.CertificateListOut{ACME: s.current})
	}
	var in api.CertificateACMEIn
	err := json.Unmarshal(body, &in)
	s.written = in.ACME
	return []byte("{}"), err
}

func TestApplyNeedsConsentAndKeepsExistingSettings(t *testing.T) {
	const directory = "https://ca.test/dir"
	chosen, existing := api.ACME{Directory: directory}, api.ACME{Directory: directory, Except: []string{"internal.test"}}
	for name, c := range map[string]struct {
		offer         Offer
		answer        bool
		current, want *api.ACME
	}{
		"declined":           {offer: Offer{given: chosen}},
		"accepted":           {offer: Offer{given: chosen}, answer: true, want: &chosen},
		"accepted by a flag": {offer: Offer{given: chosen, agreed: true}, want: &chosen},
		"repeated":           {offer: Offer{agreed: true}, current: &existing},
		"another CA":         {offer: Offer{given: api.ACME{Directory: "https://other.test/dir"}}, current: &existing},
		"a new address": {
			offer: Offer{given: api.ACME{Email: "ops@example.test"}}, current: &existing,
			want: &api.ACME{Directory: directory, Email: "ops@example.test", Except: existing.Except},
		},
	} {
		store := &settingsStore{current: c.current}
		_, err := c.offer.Apply(t.Context(), store, io.Discard, func(string) (bool, error) { return c.answer, nil })
		if err != nil || !reflect.DeepEqual(store.written, c.want) {
			t.Errorf("%s: stored %+v, %v; want %+v", name, store.written, err, c.want)
		}
	}
}

func TestQuestionLinksToTheTerms(t *testing.T) {
	if got := question(LetsEncrypt); !strings.Contains(got, LetsEncryptTerms) {
		t.Errorf("question = %q, want %s in it", got, LetsEncryptTerms)
	}
}
