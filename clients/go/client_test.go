package anabranch

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestCallsOverTLSHaveBasicCredentialsOnlyOnRequest(t *testing.T) {
	schemes := make(chan string, 1)
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		scheme, _, _ := strings.Cut(request.Header.Get("Authorization"), " ")
		schemes <- scheme
	}))
	proxy.EnableHTTP2 = true
	proxy.StartTLS()
	defer proxy.Close()

	client := Client{
		Endpoints:   []string{proxy.URL},
		TLS:         proxy.Client().Transport.(*http.Transport).TLSClientConfig,
		Credentials: func(context.Context) (Credentials, error) { return Credentials{"access", "secret", ""}, nil },
	}
	for scheme, isBasic := range map[string]bool{"AWS4-HMAC-SHA256": false, "Basic": true} {
		client.BasicCredentials = isBasic
		// The proxy has no node behind it.
		_, _ = client.Dial(t.Context())
		equal(t, <-schemes, scheme)
	}
}
