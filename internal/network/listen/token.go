package listen

import (
	"cmp"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/pflag"
)

// TokenParameter is the query parameter that can carry the token. Prometheus's service discovery can set a parameter
// for each target, but not a header.
const TokenParameter = "token"

// MetricsAuth holds the flags that protect /metrics.
type MetricsAuth struct {
	required  bool
	tokenFile string
}

// AddFlags registers the flags.
func (a *MetricsAuth) AddFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&a.required, "metrics-auth", false, "require the bearer token in --metrics-token-file for /metrics")
	flags.StringVar(&a.tokenFile, "metrics-token-file", "", "file with the token for --metrics-auth")
}

// Token returns the token that /metrics requires, or "" for none.
func (a *MetricsAuth) Token() (string, error) {
	if !a.required {
		return "", nil
	}
	if a.tokenFile == "" {
		return "", errors.New("--metrics-auth requires --metrics-token-file")
	}
	text, err := os.ReadFile(a.tokenFile)
	if err != nil {
		return "", fmt.Errorf("--metrics-token-file: %w", err)
	}
	token := strings.TrimSpace(string(text))
	if token == "" {
		return "", fmt.Errorf("--metrics-token-file: %s is empty", a.tokenFile)
	}
	return token, nil
}

// ProtectMetrics makes the /metrics of a [Health] handler require token, unless that is empty.
func ProtectMetrics(token string, health http.Handler) http.Handler {
	if token == "" {
		return health
	}
	mux := http.NewServeMux()
	mux.Handle("/", health)
	mux.HandleFunc("/metrics", func(w http.ResponseWriter, r *http.Request) {
		sent := cmp.Or(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), r.URL.Query().Get(TokenParameter))
		if subtle.ConstantTimeCompare([]byte(sent), []byte(token)) != 1 {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "send the module's secret metrics-token as a bearer token", http.StatusUnauthorized)
			return
		}
		health.ServeHTTP(w, r)
	})
	return mux
}
