// Command faulty is a web application that fails in the way that $FAULT names. Each response names its version and its node.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const warmUp = 5 * time.Second

var (
	fault        = os.Getenv("FAULT")
	requests     atomic.Int64
	firstRequest = sync.OnceValue(time.Now)
)

func main() {
	server := &http.Server{Addr: ":8080", Handler: http.HandlerFunc(serve), Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	log.Fatal(server.ListenAndServe())
}

func serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Version", os.Getenv("VERSION"))
	w.Header().Set("Node", os.Getenv("NODE"))
	switch {
	case r.URL.Path == "/up":
	case r.URL.Path == "/events":
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	case fails(r):
		w.WriteHeader(http.StatusInternalServerError)
	case isMissing(r.URL.Path):
		w.WriteHeader(http.StatusNotFound)
	case fault == "hang":
		<-r.Context().Done()
	case fault == "cut":
		w.Header().Set("Content-Length", "100")
		fmt.Fprint(w, "half")
	case r.Header.Get("Content-Type") == "application/grpc":
		serveGRPC(w)
	case !queryDatabase(r.Method):
		w.Header().Set("Cause", "database")
		w.WriteHeader(http.StatusInternalServerError)
	default:
		fmt.Fprint(w, "hello")
	}
}

func fails(r *http.Request) bool {
	isWrite := r.Method == http.MethodPost
	switch fault {
	case "500":
		return true
	case "post":
		return isWrite
	case "one page":
		return r.URL.Path == "/page/0"
	case "45%":
		return requests.Add(1)*7%20 < 9
	case "warm-up":
		return time.Since(firstRequest()) < warmUp
	case "post warm-up":
		return isWrite && time.Since(firstRequest()) < warmUp
	}
	return r.URL.Path == "/broken"
}

func isMissing(path string) bool {
	hasNewName := path == "/page/0" || strings.HasPrefix(path, "/assets/")
	return fault == "404" || (fault == "renamed" && hasNewName)
}

func serveGRPC(w http.ResponseWriter) {
	status := "0"
	if fault == "grpc" {
		status = "13" // Internal
	}
	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", status)
	_ = http.NewResponseController(w).Flush()
}

// queryDatabase reports whether the dependency at $DATABASE, if there is one, accepts a read or a write from this version.
func queryDatabase(method string) bool {
	url := os.Getenv("DATABASE")
	if url == "" {
		return true
	}
	response, err := http.Get(url + "/query?method=" + method + "&version=" + os.Getenv("VERSION"))
	if err != nil {
		log.Print(err)
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}
