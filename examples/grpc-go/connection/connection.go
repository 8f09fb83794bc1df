// Package connection has the settings that both examples share.
package connection

import (
	"context"
	"strings"

	"anabranch"
)

// Client takes a list with commas. Without TLS, the examples send no credentials.
func Client(addresses string) anabranch.Client {
	client := anabranch.Client{Endpoints: strings.Split(addresses, ",")}
	if !strings.Contains(addresses, "https://") {
		client.Credentials = func(context.Context) (anabranch.Credentials, error) { return anabranch.Credentials{}, nil }
	}
	return client
}
