package dns01

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"
)

const (
	challengeName = "_acme-challenge.apps.example.test"
	goodSecret    = "the-secret-that-the-imitations-accept"
)

// imitation is a DNS provider on loopback, with the zone example.test and one TXT record in it.
type imitation struct {
	mu           sync.Mutex
	values       []string // quoted
	beforeChange func()   // runs once, before the next change of Route 53
	polls        int
}

func (im *imitation) published() []string {
	im.mu.Lock()
	defer im.mu.Unlock()
	return slices.Sorted(slices.Values(im.values))
}

func (im *imitation) startNameServer(t *testing.T) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go dns.ActivateAndServe(listener, nil, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		for _, value := range im.published() {
			if rr, _ := dns.NewRR(challengeName + ". TXT " + value); query.Question[0].Name == rr.Header().Name {
				reply.Answer = append(reply.Answer, rr)
			}
		}
		w.WriteMsg(reply)
	}))
	return listener.Addr().String()
}

func (im *imitation) startAPI(t *testing.T, handler http.HandlerFunc) (url string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		im.mu.Lock()
		defer im.mu.Unlock()
		handler(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// serveCloudflare uses a record's unquoted value as its ID.
func (im *imitation) serveCloudflare(w http.ResponseWriter, r *http.Request) {
	fail := func(status, code int, message string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"success": false, "errors": [{"code": %d, "message": %q}], "result": null}`, code, message)
	}
	const records = "/zones/z1/dns_records"
	var in struct{ Type, Name, Content string }
	json.NewDecoder(r.Body).Decode(&in)
	found, query := []map[string]string{}, r.URL.Query()
	var result any = &found
	switch call, id := r.Method+" "+r.URL.Path, strings.TrimPrefix(r.URL.Path, records+"/"); {
	case r.Header.Get("Authorization") != "Bearer "+goodSecret:
		fail(http.StatusForbidden, 9109, "Invalid access token: "+r.Header.Get("Authorization"))
		return
	case call == "GET /zones":
		if query.Get("name") == "example.test" {
			found = append(found, map[string]string{"id": "z1"})
		}
	case call == "GET "+records && query.Get("name") == challengeName && query.Get("type") == "TXT":
		for _, value := range im.values {
			found = append(found, map[string]string{"id": strings.Trim(value, `"`), "content": value})
		}
	case call == "POST "+records && slices.Contains(im.values, in.Content):
		fail(http.StatusBadRequest, 81058, "An identical record already exists.")
		return
	case call == "POST "+records && in.Type == "TXT" && in.Name == challengeName:
		im.values, result = append(im.values, in.Content), in
	case r.Method == http.MethodDelete && slices.Contains(im.values, strconv.Quote(id)):
		im.values, result = slices.DeleteFunc(im.values, func(v string) bool { return v == strconv.Quote(id) }), map[string]string{"id": id}
	default:
		fail(http.StatusNotFound, 7003, "Could not route to "+call)
		return
	}
	json.NewEncoder(w).Encode(map[string]any{"success": true, "errors": []any{}, "result": result})
}

var awsAuthorization = regexp.MustCompile(`^AWS4-HMAC-SHA256 Credential=AKID/(\d{8}/us-east-1/route53/aws4_request), ?SignedHeaders=(\S+), ?Signature=(\w+)$`)

// hasAWSSignature verifies Signature Version 4, independently of the library that signs.
func hasAWSSignature(r *http.Request, body []byte) bool {
	match := awsAuthorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if match == nil {
		return false
	}
	r.Header.Set("Host", r.Host)
	canonical := r.Method + "\n" + r.URL.EscapedPath() + "\n" + r.URL.Query().Encode() + "\n"
	for name := range strings.SplitSeq(match[2], ";") {
		canonical += name + ":" + r.Header.Get(name) + "\n"
	}
	canonical += fmt.Sprintf("\n%s\n%x", match[2], sha256.Sum256(body))
	signed := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Amz-Date"), match[1], sha256.Sum256([]byte(canonical)))
	key := []byte("AWS4" + goodSecret)
	for _, part := range append(strings.Split(match[1], "/"), signed) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return fmt.Sprintf("%x", key) == match[3]
}

// serveRoute53 returns lists that start at the requested name, whether or not it exists.
func (im *imitation) serveRoute53(w http.ResponseWriter, r *http.Request) {
	fail := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `<ErrorResponse><Error><Type>Sender</Type><Code>%s</Code><Message>refused</Message></Error></ErrorResponse>`, code)
	}
	const changed = `<Response><ChangeInfo><Id>/change/C1</Id><Status>%s</Status></ChangeInfo></Response>`
	body, _ := io.ReadAll(r.Body)
	if !hasAWSSignature(r, body) {
		fail(http.StatusForbidden, "SignatureDoesNotMatch")
		return
	}
	switch r.Method + " " + r.URL.Path {
	case "GET /hostedzonesbyname":
		fmt.Fprint(w, `<ListHostedZonesByNameResponse xmlns="https://route53.amazonaws.com/doc/2013-04-01/"><HostedZones>
<HostedZone><Id>/hostedzone/PRIVATE</Id><Name>example.test.</Name><Config><PrivateZone>true</PrivateZone></Config></HostedZone>
<HostedZone><Id>/hostedzone/Z1</Id><Name>example.test.</Name><Config><PrivateZone>false</PrivateZone></Config></HostedZone>
</HostedZones></ListHostedZonesByNameResponse>`)
	case "GET /hostedzone/Z1/rrset":
		name, values := challengeName, im.values
		if len(values) == 0 {
			name, values = "mail.example.test", []string{`"v=spf1"`}
		}
		fmt.Fprintf(w, `<Response><ResourceRecordSets><ResourceRecordSet><Name>%s.</Name><Type>TXT</Type><TTL>60</TTL><ResourceRecords>
<ResourceRecord><Value>%s</Value></ResourceRecord></ResourceRecords></ResourceRecordSet></ResourceRecordSets></Response>`,
			name, strings.Join(values, "</Value></ResourceRecord><ResourceRecord><Value>"))
	case "POST /hostedzone/Z1/rrset":
		if !im.applyBatch(body) {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `<InvalidChangeBatch><Messages><Message>the values provided do not match</Message></Messages></InvalidChangeBatch>`)
			return
		}
		fmt.Fprintf(w, changed, "PENDING")
	case "GET /change/C1":
		switch im.polls++; im.polls {
		case 1:
			fail(http.StatusBadRequest, "Throttling")
		case 2:
			fmt.Fprintf(w, changed, "PENDING")
		default:
			fmt.Fprintf(w, changed, "INSYNC")
		}
	default:
		fail(http.StatusNotFound, "NoSuchHostedZone")
	}
}

func (im *imitation) applyBatch(body []byte) (applied bool) {
	if interfere := im.beforeChange; interfere != nil {
		im.beforeChange = nil
		interfere()
	}
	var in struct {
		XMLName xml.Name `xml:"https://route53.amazonaws.com/doc/2013-04-01/ ChangeResourceRecordSetsRequest"`
		Changes []struct {
			Action string
			Name   string   `xml:"ResourceRecordSet>Name"`
			Values []string `xml:"ResourceRecordSet>ResourceRecords>ResourceRecord>Value"`
		} `xml:"ChangeBatch>Changes>Change"`
	}
	values := im.values
	if xml.Unmarshal(body, &in) != nil || len(in.Changes) == 0 {
		return false
	}
	for _, change := range in.Changes {
		switch {
		case change.Name != challengeName+"." || len(change.Values) == 0:
			return false
		case change.Action == "DELETE" && slices.Equal(change.Values, values):
			values = nil
		case change.Action == "CREATE" && len(values) == 0:
			values = change.Values
		default:
			return false
		}
	}
	im.values = values
	return true
}
