import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Map;

/** Requests that scripts and probes send and that the admin client cannot. Only statuses and effects are compared. */
final class HttpCalls {
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    private HttpCalls() {}

    static void run(Section s) throws Exception {
        String namespace = "/admin/v2/namespaces/" + s.namespace;
        String topics = "/admin/v2/persistent/" + s.namespace;
        int count = 0;
        for (String body : List.of("\"3\"", "\" 3 \"", "3.0", "3.7", "\"3.0\"", "\"three\"", "true", "[3]")) {
            String name = "p" + count++;
            s.get("partitions " + body, () -> Map.of("status", status(s, "PUT", topics + "/" + name + "/partitions", body),
                    "value", Section.result(() -> s.topics.getPartitionedTopicMetadata(s.topic(name)).partitions)));
        }
        for (String body : List.of("\"True\"", "\"false\"", "\"TRUE\"", "0", "1", "\"yes\"", "\"\"", "null")) {
            s.get("switch " + body, () -> Map.of("status", status(s, "POST", namespace + "/deduplication", body),
                    "value", Section.result(() -> s.admin.namespaces().getDeduplicationStatus(s.namespace))));
        }
        for (String body : List.of("{\"retentionTimeInMinutes\":\"5\",\"retentionSizeInMB\":\"-1\"}",
                "{\"retentionTimeInMinutes\":6.5,\"retentionSizeInMB\":-1,\"unknown\":1}", "{\"retentionTimeInMinutes\":7}")) {
            s.get("retention " + body, () -> Map.of("status", status(s, "POST", namespace + "/retention", body),
                    "value", Section.result(() -> s.admin.namespaces().getRetention(s.namespace))));
        }
        s.admin.namespaces().removeRetention(s.namespace);
        s.get("evicting quota without a size", () -> status(s, "POST", namespace + "/backlogQuota",
                "{\"limitTime\":3600,\"policy\":\"consumer_backlog_eviction\"}"));
        s.admin.namespaces().removeBacklogQuota(s.namespace);

        s.newTopic("t", 0, "s");
        s.get("query switch True", () -> send(request(s, "GET", topics + "/t/maxProducers?applied=True", "")).body());
        s.get("wrong method on tenants", () -> status(s, "DELETE", "/admin/v2/tenants", ""));
        s.get("wrong method on a namespace policy", () -> status(s, "PUT", namespace + "/retention", "{}"));
        s.get("wrong method on stats", () -> status(s, "POST", topics + "/t/stats", ""));
        s.get("wrong method on unload", () -> status(s, "GET", topics + "/t/unload", ""));
        s.get("wrong method PATCH", () -> status(s, "PATCH", namespace, "{}"));
        s.get("HEAD", () -> status(s, "HEAD", namespace, ""));
        s.get("trailing slash", () -> status(s, "GET", namespace + "/", ""));
        for (String path : List.of("/status.html", "/admin/clusters", "/admin/brokers/health", "/admin/v2/nothing")) {
            s.get("GET " + path, () -> status(s, "GET", path, ""));
        }
        s.get("metrics with gzip", () -> send(request(s, "GET", "/metrics/", "").header("Accept-Encoding", "gzip"))
                .headers().allValues("Content-Encoding"));
        s.get("process metrics", () -> send(request(s, "GET", "/metrics/", "")).body().lines()
                .filter(line -> line.startsWith("process_")).map(line -> line.split("[{ ]")[0]).toList());
    }

    static HttpRequest.Builder request(Section s, String method, String path, String body) {
        return HttpRequest.newBuilder(URI.create(s.admin.getServiceUrl() + path))
                .header("Content-Type", "application/json").method(method, HttpRequest.BodyPublishers.ofString(body));
    }

    static HttpResponse<String> send(HttpRequest.Builder request) throws Exception {
        return HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
    }

    private static int status(Section s, String method, String path, String body) throws Exception {
        return send(request(s, method, path, body)).statusCode();
    }
}
