use serde_json::json;

use super::*;

#[track_caller]
fn assert_keeps(redacted: &str, kept: &[&str]) {
    assert!(!redacted.contains("PLANTED"), "{redacted}");
    for text in kept {
        assert!(redacted.contains(text), "{text}: {redacted}");
    }
}

#[test]
fn custom_resources_keep_only_listed_fields() {
    let lua = json!({"name": "PLANTED", "typed_config": {"inline_code": "h:headers():add('x-key', 'PLANTED')", "labels": {"a": "PLANTED"}}});
    let spec = json!({
        "workloadSelector": {"labels": {"app": "web"}},
        "configPatches": [{"applyTo": "HTTP_FILTER", "patch": {"operation": "INSERT_FIRST", "value": lua}}],
        "rules": [{"matches": [{"path": {"value": "/cart"}, "headers": [{"name": "x-user", "value": "/PLANTED"}]}]}],
        "newField": {"host": "PLANTED"},
    });

    let redacted = objects(vec![
        json!({"apiVersion": "networking.istio.io/v1alpha3", "spec": spec}),
    ]);
    assert!(!redacted.contains("PLANTED"), "{redacted}");

    for kept in [
        "web",
        "HTTP_FILTER",
        "INSERT_FIRST",
        "inline_code",
        "/cart",
        "x-user",
    ] {
        assert!(redacted.contains(kept), "{kept}: {redacted}");
    }
}

#[test]
fn headers_and_conditions_keep_only_their_names() {
    let annotations = json!({"kubectl.kubernetes.io/last-applied-configuration": "PLANTED", "isthmus.dev/scope": "east"});
    let set = json!({"name": "PLANTED", "value": "PLANTED", "isthmus.dev/key": "PLANTED"});
    let spec = json!({
        "http": [{"match": [{"headers": {"x-key": {"exact": "PLANTED"}}}], "headers": {"request": {"set": set}}}],
        "rules": [{
            "when": [{"key": "request.headers[x-key]", "values": ["PLANTED"]}],
            "filters": [{"requestHeaderModifier": {"set": [{"name": "x-tenant", "value": "PLANTED"}]}}],
        }],
        "jwtRules": [{"issuer": "shop", "jwks": "PLANTED"}],
    });

    let status = json!({"conditions": [{"reason": "Invalid", "message": "\"PLANTED\" is no header"}], "new": "PLANTED"});
    let metadata = json!({"name": "web", "annotations": annotations});
    let resource = json!({"apiVersion": "networking.istio.io/v1", "metadata": metadata, "spec": spec, "status": status});

    let kept = [
        "web",
        "east",
        "request.headers[x-key]",
        "x-tenant",
        "shop",
        "Invalid",
        "is no header",
    ];

    assert_keeps(&objects(vec![resource]), &kept);
}

#[test]
fn built_in_kinds_keep_only_listed_fields() {
    let container = json!({
        "image": "isthmus:1",
        "command": ["PLANTED"],
        "args": ["--login", "PLANTED"],
        "env": [{"name": "HTTPS_PROXY", "value": "PLANTED"}],
        "resources": {"limits": {"memory": "3Gi"}},
        "livenessProbe": {"exec": {"command": ["PLANTED"]}, "httpGet": {"path": "/livez", "httpHeaders": [{"value": "PLANTED"}]}},
    });

    let volume = json!({"name": "keys", "csi": {"volumeAttributes": {"name": "PLANTED"}}});
    let template = json!({
        "metadata": {"labels": {"app": "agent"}, "annotations": {"vault.example/login": "PLANTED", "checksum/http-proxy": "PLANTED"}},
        "spec": {"containers": [container], "volumes": [volume], "newField": {"name": "PLANTED"}},
    });
    let deployment =
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"template": template}});
    let event = json!({"apiVersion": "v1", "reason": "BackOff", "message": "hook `PLANTED` failed", "note": "PLANTED"});

    let kept = [
        "Deployment",
        "isthmus:1",
        "HTTPS_PROXY",
        "3Gi",
        "/livez",
        "agent",
        "keys",
        "BackOff",
        "failed",
    ];

    assert_keeps(&objects(vec![deployment, event]), &kept);
}

#[test]
fn config_maps_keep_only_listed_settings() {
    let data = json!({
        "agent.toml": "cluster = \"east\"\npod_vips = true\nrelays = [\"south\"]\n[sidecars.telemetry.providers.\"log\"]\nfields.\"key\" = \"PLANTED\"\n",
        "Corefile": ".:53 {\n  # PLANTED\n  forward . 192.0.2.1\n  route53 example.:Z1 {\n    aws_access_key PLANTED PLANTED\n  }\n}\n",
        "other": "PLANTED",
    });

    let config_map = json!({"apiVersion": "v1", "data": data, "binaryData": {"a.toml": "PLANTED"}});

    let kept = [
        "east",
        "pod_vips = true",
        "south",
        "[sidecars.telemetry",
        ".:53 {",
        "forward . 192.0.2.1",
        "aws_access_key REDACTED",
    ];

    assert_keeps(&objects(vec![config_map]), &kept);
}

#[test]
fn status_pages_keep_only_listed_fields() {
    let status = json!({
        "cluster": "east",
        "gateway_hosts": {"gateway.example": ["192.0.2.1"]},
        "source": {"problems": [{"object": "VirtualService shop/web", "message": "`PLANTED` is no pattern"}]},
        "xds": [{"node": "shop/web-1", "rejected": 7, "last_error": "script load error: [string \"PLANTED\"]"}],
        "gateways": [{"new_field": "PLANTED", "new_list": ["PLANTED"]}],
    });

    let kept = [
        "east",
        "192.0.2.1",
        "VirtualService shop/web",
        "is no pattern",
        "shop/web-1",
        "7",
        "script load error",
    ];

    assert_keeps(&page(status), &kept);
}
