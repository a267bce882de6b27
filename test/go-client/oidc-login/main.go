// Logs in with Consul's Go client: prints the provider's URL, reads the redirect from standard input and prints the token.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/url"
	"os"

	"github.com/hashicorp/consul/api"
)

func main() {
	method, redirectURI := os.Args[1], os.Args[2]
	client, err := api.NewClient(api.DefaultConfig())
	check(err)
	authURL, _, err := client.ACL().OIDCAuthURL(&api.ACLOIDCAuthURLParams{
		AuthMethod: method, RedirectURI: redirectURI, ClientNonce: "n1", Meta: map[string]string{"client": "go"},
	}, nil)
	check(err)
	fmt.Println(authURL)

	var line string
	_, err = fmt.Scanln(&line)
	check(err)
	redirect, err := url.Parse(line)
	check(err)
	token, _, err := client.ACL().OIDCCallback(&api.ACLOIDCCallbackParams{
		AuthMethod: method, State: redirect.Query().Get("state"), Code: redirect.Query().Get("code"), ClientNonce: "n1",
	}, nil)
	check(err)
	check(json.NewEncoder(os.Stdout).Encode(token))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
