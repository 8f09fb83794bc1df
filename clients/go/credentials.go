package anabranch

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
)

// A variable that was filled from a file can have its byte order mark and line end.
const padding = "\ufeff \t\r\n"

func trim(text string) string     { return strings.Trim(text, padding) }
func variable(name string) string { return trim(os.Getenv(name)) }

// Credentials are an access key. Only a temporary one has a session token.
type Credentials struct{ AccessKey, SecretKey, SessionToken string }

// String hides the secrets.
func (c Credentials) String() string { return c.AccessKey }

func (c *Client) keys(ctx context.Context) (keys Credentials, err error) {
	if c.Credentials == nil {
		keys = Credentials{variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"), variable("AWS_SESSION_TOKEN")}
	} else if keys, err = c.Credentials(ctx); err != nil {
		return keys, status.Errorf(codes.Unavailable, "the credentials function failed: %v", err)
	}
	keys = Credentials{trim(keys.AccessKey), trim(keys.SecretKey), trim(keys.SessionToken)}
	if (keys.AccessKey == "") != (keys.SecretKey == "") {
		err = errors.New("credentials need both keys: pass or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	} else if strings.ContainsFunc(keys.AccessKey+keys.SessionToken, func(r rune) bool { return r < '!' || r > '~' }) {
		err = errors.New("the access key and the session token must be printable ASCII without spaces")
	}
	return keys, err
}

type authenticator struct {
	client *Client
	host   string
	signs  bool
}

func (a authenticator) RequireTransportSecurity() bool { return !a.signs }

func (a authenticator) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	keys, err := a.client.keys(ctx)
	if err != nil || keys.AccessKey == "" {
		return nil, err
	}
	metadata := map[string]string{}
	// With a permanent key, a token is a leftover of an earlier session.
	if strings.HasPrefix(keys.AccessKey, "ASIA") {
		metadata["x-amz-security-token"] = keys.SessionToken
	}
	if call, _ := credentials.RequestInfoFromContext(ctx); a.signs {
		a.sign(metadata, keys, call.Method)
	} else {
		metadata["authorization"] = "Basic " + base64.StdEncoding.EncodeToString([]byte(keys.AccessKey+":"+keys.SecretKey))
	}
	return metadata, nil
}

// sign adds an AWS Signature Version 4, without the body.
func (a authenticator) sign(metadata map[string]string, keys Credentials, method string) {
	date := time.Now().UTC().Format("20060102T150405Z")
	metadata["x-amz-date"] = date
	metadata["x-amz-content-sha256"] = "UNSIGNED-PAYLOAD"
	names := "host"
	request := "POST\n" + method + "\n\nhost:" + a.host + "\n"
	for _, name := range slices.Sorted(maps.Keys(metadata)) {
		names += ";" + name
		request += name + ":" + metadata[name] + "\n"
	}
	request += "\n" + names + "\nUNSIGNED-PAYLOAD"

	scope := date[:8] + "/" + a.client.Region + "/kinesis/aws4_request"
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", date, scope, sha256.Sum256([]byte(request)))
	digest := []byte("AWS4" + keys.SecretKey)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, digest)
		mac.Write([]byte(part))
		digest = mac.Sum(nil)
	}
	const layout = "AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x"
	metadata["authorization"] = fmt.Sprintf(layout, keys.AccessKey, scope, names, digest)
}
