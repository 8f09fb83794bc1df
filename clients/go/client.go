package anabranch

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/experimental"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
)

// Client specifies where to connect, and as whom. It holds no connection. An empty field comes from its variable.
type Client struct {
	// Endpoints default to ANABRANCH_ENDPOINT, or else to http://127.0.0.1:4567. That is an error if another variable
	// names a cluster or a profile.
	Endpoints []string
	// Credentials runs before each call, and should cache its result. Default: AWS_ACCESS_KEY_ID and so on.
	Credentials   func(context.Context) (Credentials, error)
	Region        string       // Default: AWS_REGION, AWS_DEFAULT_REGION, or us-east-1.
	CAFile        string       // Default: ANABRANCH_CA_FILE, AWS_CA_BUNDLE, or the system's authorities.
	TLS           *tls.Config  // Replaces CAFile, for example to add a client certificate.
	TLSServerName string       // The name to verify. Default: ANABRANCH_TLS_SERVER_NAME, or the endpoint's host.
	Logger        *slog.Logger // Default: slog.Default().
	// BasicCredentials sends the secret key itself over TLS, instead of a signature. A wrong clock needs that, and so
	// does a proxy that rewrites the authority.
	BasicCredentials bool
	// DialOptions apply to every connection, after the library's own. Use them to add instrumentation.
	DialOptions []grpc.DialOption

	firstTrust *tls.Config
}

const (
	defaultEndpoint   = "http://127.0.0.1:4567"
	socketBufferBytes = 256 << 10
	windowBytes       = 8 << 20
)

var (
	endpointPattern  = regexp.MustCompile(`^(https?://)?([\w.-]+|\[[\w:.]+\])(:\d{1,5})?/?$`)
	defaultSpellings = regexp.MustCompile(`(?i)^http://(127\.0\.0\.1|localhost|\[::1\]):4567/*$`)
)

// Dial opens a connection for the generated stubs, to the first endpoint that responds. Close it after use.
//
// It waits up to 5 s for each endpoint in turn. The context can end that sooner, but does not limit the connection's
// life. It fails if a setting is invalid or no endpoint responds, with the cause for each. The connection stays with
// its endpoint, and its calls are not retried.
func (c Client) Dial(ctx context.Context) (*grpc.ClientConn, error) {
	if err := c.resolve(); err != nil {
		return nil, err
	}
	var causes error
	for _, endpoint := range c.Endpoints {
		conn, err := c.open(endpoint, new(atomic.Int64), 0)
		if err != nil {
			return nil, err
		}
		probe, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, err = health.NewHealthClient(conn).Check(probe, &health.HealthCheckRequest{})
		cancel()
		if err == nil {
			return conn, nil
		}
		conn.Close()
		causes = errors.Join(causes, fmt.Errorf("%s: %w", endpoint, AsError(err)))
	}
	return nil, fmt.Errorf("no endpoint responds: %w", causes)
}

// resolve fills in the defaults, and checks the settings.
func (c *Client) resolve() (err error) {
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.Region = cmp.Or(c.Region, variable("AWS_REGION"), variable("AWS_DEFAULT_REGION"), "us-east-1")
	c.CAFile = cmp.Or(c.CAFile, variable("ANABRANCH_CA_FILE"), variable("AWS_CA_BUNDLE"))
	c.TLSServerName = cmp.Or(c.TLSServerName, variable("ANABRANCH_TLS_SERVER_NAME"))
	listed := cmp.Or(strings.Join(c.Endpoints, ","), variable("ANABRANCH_ENDPOINT"))
	if listed == "" {
		if err := checkDefaultEndpoint(); err != nil {
			return err
		}
		listed = defaultEndpoint
	}
	c.Endpoints = regexp.MustCompile(`\s*,[\s,]*`).Split(strings.Trim(listed, padding+","), -1)
	for _, endpoint := range c.Endpoints {
		if !endpointPattern.MatchString(endpoint) {
			return fmt.Errorf("the endpoint %q must be a URL such as https://node-1:4568", endpoint)
		}
	}
	if c.TLS == nil && c.CAFile != "" && strings.Contains(listed, "https://") {
		if c.firstTrust, err = trust(c.CAFile); err != nil {
			return fmt.Errorf("the CA file %s must be a readable file of PEM certificates in UTF-8: %w", c.CAFile, err)
		}
	}
	if c.Credentials == nil {
		_, err = c.keys(context.Background())
	}
	return err
}

// checkDefaultEndpoint fails if a variable shows that the program is meant for a different cluster.
func checkDefaultEndpoint() error {
	const remedy = "set ANABRANCH_ENDPOINT, or the Endpoints of the Client"
	if profile := variable("ANABRANCH_PROFILE"); profile != "" {
		const layout = "the library reads no profiles, and would use %s despite ANABRANCH_PROFILE=%s: %s"
		return fmt.Errorf(layout, defaultEndpoint, profile, remedy)
	}

	name := "AWS_ENDPOINT_URL_KINESIS"
	if variable(name) == "" {
		name = "AWS_ENDPOINT_URL"
	}
	isIgnored := strings.EqualFold(variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), "true")
	if url := variable(name); url != "" && !isIgnored && !defaultSpellings.MatchString(url) {
		return fmt.Errorf("the library would use %s despite %s=%s: %s", defaultEndpoint, name, url, remedy)
	}
	return nil
}

func trust(path string) (*tls.Config, error) {
	text, err := os.ReadFile(path)
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(regexp.MustCompile("(?m)^[\ufeff \t]+").ReplaceAll(text, nil)) {
		return nil, cmp.Or(err, errors.New("no certificate found"))
	}
	return &tls.Config{RootCAs: roots}, nil
}

func (c *Client) open(endpoint string, received *atomic.Int64, pingPause time.Duration) (*grpc.ClientConn, error) {
	parts := endpointPattern.FindStringSubmatch(endpoint)
	target := parts[2] + cmp.Or(parts[3], ":80")
	auth := authenticator{client: c, host: target, signs: true}
	transport := insecure.NewCredentials()
	if parts[1] == "https://" {
		// The file may have new authorities. While it is being replaced, the first ones apply.
		current, _ := trust(c.CAFile)
		config := cmp.Or(c.TLS, current, c.firstTrust, &tls.Config{})
		target = parts[2] + cmp.Or(parts[3], ":443")
		auth = authenticator{client: c, host: cmp.Or(config.ServerName, c.TLSServerName, target), signs: !c.BasicCredentials}
		transport = credentials.NewTLS(config)
	}
	options := []grpc.DialOption{
		grpc.WithAuthority(auth.host),
		// Otherwise each connection also waits for the lookup of a TXT record.
		grpc.WithDisableServiceConfig(),
		grpc.WithTransportCredentials(countingCredentials{transport, received}),
		grpc.WithPerRPCCredentials(auth),
		// Without keepalive, a call to a frozen node never ends.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: cmp.Or(pingPause, 10*time.Second), Timeout: 5 * time.Second}),
		// The defaults of 32 KiB need several system calls for each batch.
		grpc.WithReadBufferSize(socketBufferBytes),
		grpc.WithWriteBufferSize(socketBufferBytes),
		// This fills a fast, distant link. gRPC's probe of the bandwidth would add a ping to most responses.
		grpc.WithStaticStreamWindowSize(windowBytes),
		grpc.WithStaticConnWindowSize(windowBytes),
		experimental.WithBufferPool(framePool{}),
		// A record can have 10 MiB, which is more than gRPC's default limit.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16 << 20)),
	}
	return grpc.NewClient("dns:///"+target, append(options, c.DialOptions...)...)
}
