//! A data directory of another cluster, server or newer version: the daemon exits with code 74 and
//! changes nothing.

use multi_cluster_e2e_scenarios::{answering_cluster, run_daemon, start_small_lab};

#[tokio::test(flavor = "multi_thread")]
async fn daemons_reject_data_of_other_instances_and_newer_versions() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    // The agent of east uses the data of west.
    lab.stop("east-agent", false).await?;
    lab.stop("west-agent", false).await?;
    let [east, west] = ["east", "west"].map(|name| lab.layout().cluster(name));
    let config = std::fs::read_to_string(east.join("agent.toml"))?;
    let data = |dir: &std::path::Path| dir.join("data").display().to_string();
    let wrong = lab.layout().root().join("wrong.toml");
    std::fs::write(&wrong, config.replace(&data(&east), &data(&west)))?;
    let ended = run_daemon("isthmus-agent", &wrong).await?;
    assert_eq!(ended.code, Some(74), "{ended}");
    assert!(ended.to_string().contains("west"), "{ended}");

    // The id of a server differs from the one in its data.
    lab.stop("server-1", false).await?;
    let config = std::fs::read_to_string(lab.layout().server(1).join("server.toml"))?;
    std::fs::write(&wrong, config.replace("id = 1\n", "id = 2\n"))?;
    let ended = run_daemon("isthmus-server", &wrong).await?;
    assert_eq!(ended.code, Some(74), "{ended}");

    // Data in the format of a newer version.
    let newer = [
        (
            "isthmus-server",
            lab.layout().server(1),
            "server.toml",
            "data/isthmus-server",
            "format 99\nunknown\n",
        ),
        (
            "isthmus-agent",
            lab.layout().cluster("east"),
            "agent.toml",
            "data/agent.json",
            "{\"version\": 99}",
        ),
    ];
    for (daemon, dir, config, marker, text) in newer {
        let marker = dir.join(marker);
        let before = std::fs::read(&marker)?;
        std::fs::write(&marker, text)?;

        let ended = run_daemon(daemon, &dir.join(config)).await?;
        assert_eq!(ended.code, Some(74), "{ended}");
        assert!(ended.to_string().contains("99"), "{ended}");
        assert_eq!(
            std::fs::read_to_string(&marker)?,
            text,
            "{daemon} changed data of a newer version"
        );

        std::fs::write(&marker, before)?;
    }

    for name in ["server-1", "east-agent", "west-agent"] {
        lab.start(name).await?;
    }
    assert_eq!(
        answering_cluster(&lab, "east", "echo").await?,
        "west",
        "the data was damaged"
    );
    lab.down().await
}
