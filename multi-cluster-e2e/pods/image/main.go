// A gRPC server and client with the default settings of grpc-go. They use the standard health service.
//
//	grpc-go serve ADDRESS
//	grpc-go check ADDRESS DELAY    one response after DELAY
//	grpc-go watch ADDRESS DELAY    a stream of two responses, DELAY apart
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

type server struct {
	health.UnimplementedHealthServer
}

var serving = &health.HealthCheckResponse{Status: health.HealthCheckResponse_SERVING}

func (server) Check(_ context.Context, request *health.HealthCheckRequest) (*health.HealthCheckResponse, error) {
	delay, err := time.ParseDuration(request.Service)
	time.Sleep(delay)
	return serving, err
}

func (s server) Watch(request *health.HealthCheckRequest, stream health.Health_WatchServer) error {
	if err := stream.Send(serving); err != nil {
		return err
	}
	if _, err := s.Check(stream.Context(), request); err != nil {
		return err
	}
	return stream.Send(serving)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	verb, address := os.Args[1], os.Args[2]
	if verb == "serve" {
		s := grpc.NewServer()
		health.RegisterHealthServer(s, server{})
		log.Fatal(s.Serve(must(net.Listen("tcp", address))))
	}
	client := health.NewHealthClient(must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))))
	request := &health.HealthCheckRequest{Service: os.Args[3]}
	if verb == "check" {
		fmt.Println(must(client.Check(context.Background(), request)).Status)
		return
	}
	stream := must(client.Watch(context.Background(), request))
	for response, err := stream.Recv(); err != io.EOF; response, err = stream.Recv() {
		fmt.Println(must(response, err).Status)
	}
}
