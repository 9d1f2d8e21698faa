"""The texts of the board, in English and in Chinese, the language of the 2016 guide.

Messages of the services, reasons and the descriptions of actions are part of records, and stay English.
"""

from collections.abc import Mapping

from runbook.errors import ParameterError
from runbook.pages.texts import PageTexts
from runbook.site.arguments import NOTEBOOK

LANGUAGES = ("en", "zh")

LABELS: Mapping[str, tuple[str, str]] = {
    # parts of the page
    "title": ("Cluster {}", "集群 {}"),
    "overview": ("Overview", "概览"),
    "hosts": ("Hosts", "主机"),
    "services": ("Services", "服务"),
    "wrong": ("What is wrong", "当前故障"),
    "apps": ("Apps", "应用"),
    "slaves": ("Slaves", "从节点"),
    "tasks": ("Tasks", "任务"),
    "containers": ("Containers", "容器"),
    "registry": ("Registry", "镜像仓库"),
    "events": ("Events", "事件"),
    "causes": ("Causes", "故障原因"),
    "zookeeper": ("ZooKeeper", "ZooKeeper"),
    "masters": ("Mesos masters", "Mesos 主节点"),
    "mesos": ("Mesos", "Mesos"),
    "marathon": ("Marathon", "Marathon"),
    "deployments": ("Running deployments", "进行中的部署"),
    "queue": ("Apps that wait for a slave", "等待从节点的应用"),
    "definition": ("Definition", "定义"),
    "fit": ("Room for the next instance", "下一个实例可放置的位置"),
    "log": ("Output of a task", "任务输出"),
    # columns
    "name": ("name", "名称"),
    "host": ("host", "主机"),
    "state": ("state", "状态"),
    "mode": ("mode", "模式"),
    "zxid": ("last zxid", "最新 zxid"),
    "outstanding": ("outstanding", "待处理请求"),
    "watches": ("watches", "监视数"),
    "connections": ("connections", "连接数"),
    "znodes": ("znodes", "znode 数"),
    "version": ("version", "版本"),
    "leader": ("leader", "领导者"),
    "uptime": ("uptime", "运行时间"),
    "cpus": ("CPUs used", "已用 CPU"),
    "mem": ("memory used", "已用内存"),
    "disk": ("disk used", "已用磁盘"),
    "ports": ("ports", "端口"),
    "ports_used": ("ports used", "已用端口"),
    "registered": ("registered (UTC)", "注册时间 (UTC)"),
    "app": ("app", "应用"),
    "instances": ("wanted", "期望"),
    "running": ("running", "运行中"),
    "healthy": ("healthy", "健康"),
    "each": ("each instance", "每个实例"),
    "last_failure": ("last failure", "最近失败"),
    "task": ("task", "任务"),
    "ended": ("ended (UTC)", "结束时间 (UTC)"),
    "message": ("message", "消息"),
    "started": ("started (UTC)", "启动时间 (UTC)"),
    "container": ("container", "容器"),
    "image": ("image", "镜像"),
    "status": ("status", "状态"),
    "repository": ("repository", "仓库"),
    "tags": ("tags", "标签数"),
    "size": ("size", "大小"),
    "newest": ("newest image (UTC)", "最新镜像 (UTC)"),
    "deployment": ("deployment", "部署"),
    "step": ("step", "步骤"),
    "action": ("current action", "当前操作"),
    "since": ("since (UTC)", "开始时间 (UTC)"),
    "count": ("tasks", "任务数"),
    "reason": ("reason", "原因"),
    "time": ("time (UTC)", "时间 (UTC)"),
    "event": ("event", "事件"),
    "details": ("details", "详情"),
    "fits": ("fits", "可放置"),
    "yes": ("yes", "是"),
    "no": ("no", "否"),
    "lacks": ("what is missing", "缺少"),
    "where": ("where", "位置"),
    "cause": ("cause", "原因"),
    "evidence": ("evidence", "证据"),
    "hint": ("hint", "建议"),
    # sentences
    "ages": ("Age of the data:", "数据时效："),
    "running_of": ("{} of {} running", "运行中 {}/{}"),
    "empty_field": ("An empty field", "空值"),
    "read_until": ("read until {} UTC", "读取至 {} UTC"),
    "task_ended": ("{} has ended. This is its last output.", "{} 已结束。以下是其最后的输出。"),
    "bad_number": ("{} is not a valid number of instances", "{} 不是有效的实例数"),
    "number_range": ("enter a whole number from 0 to {}", "请输入 0 到 {} 之间的整数"),
    "quorum": ("{} of {} log replicas online, quorum needs {}", "日志副本在线 {}/{}，法定数 {}"),
    "reading": ("reading …", "读取中 …"),
    "no_data": ("no data yet", "尚无数据"),
    "last_data": ("last data {} ago", "最近数据 {}前"),
    "no_deployments": ("No deployment is running.", "没有进行中的部署。"),
    "no_queue": ("No app is waiting.", "没有等待的应用。"),
    "select_app": (
        "Select an app to see its tasks, its output and its definition.",
        "选择一个应用以查看其任务、输出和定义。",
    ),
    "hosts_missing": ("Not shown, because the host does not answer: {}", "未显示，因为主机无应答：{}"),
    "no_failures": ("No task has failed since the election of the master.", "自主节点选举以来没有任务失败。"),
    "no_progress": ("No deployment since this page was opened.", "打开此页面以来没有部署。"),
    # the table widget
    "search": ("Search", "搜索"),
    "previous": ("Previous", "上一页"),
    "next": ("Next", "下一页"),
    "rows": ("{start}–{end} of {total}", "第 {start}–{end} 条，共 {total} 条"),
    "nothing": ("nothing found", "无结果"),
    # buttons
    "scale": ("Scale…", "伸缩…"),
    "restart": ("Restart…", "重启…"),
    "suspend": ("Suspend…", "暂停…"),
    "kill": ("Kill task…", "终止任务…"),
    "roll_back": ("Roll back…", "回滚…"),
    "follow": ("Follow output", "跟随输出"),
    "anyway": ("Show it anyway", "仍然显示"),
    "unmasked": ("The secrets of this task are not known, so they are not masked.", "此任务的机密未知，因此未被遮盖。"),
    "pause": ("Pause output", "暂停输出"),
    "back": ("Close app", "关闭应用"),
    "number": ("Instances", "实例数"),
    # charts
    "resources_chart": ("Used share of each slave", "各从节点已用比例"),
    "resources_chart_many": ("Slaves by used share", "按已用比例的从节点数"),
    "instances_chart": ("Tasks per host", "各主机任务数"),
    "progress_chart": ("Running instances during deployments", "部署期间运行的实例"),
    "failures_chart": ("Failed tasks over time", "失败任务随时间变化"),
    "share": ("used share", "已用比例"),
    "slave_count": ("slaves", "从节点数"),
    "cpus_short": ("CPUs", "CPU"),
    "mem_short": ("memory", "内存"),
    "disk_short": ("disk", "磁盘"),
}
"""Each text in English and in Chinese. Braces are filled in."""

_CHINESE = PageTexts(
    approve="批准",
    reason="理由",
    reason_required="批准时必填",
    refuse="拒绝",
    close="关闭",
    end="结束会话",
    gate="关卡 {}",
    actions="本次会话的操作",
    no_actions="尚无操作。",
    earlier="以及更早的 {} 条；记录中有全部内容",
    more="以及另外 {} 条",
    action="操作",
    result="结果",
    ended="会话已结束",
    record="记录位于 {}。重新加载页面可开始新会话。",
    disconnected="runbook 已不再响应此页面，显示的内容可能已过时。可用 `runbook record show` 查看各操作的结果。",
    heading="站点 {} · 模式 {}：{} · 记录 {}",
    effects={"plan": "操作只显示将要做的更改", "apply": "操作经批准后执行"},
)


class Labels:
    """The texts in one language. `texts`: for the session's widgets. Raises ParameterError for an unknown language."""

    def __init__(self, language: str = "en") -> None:
        if language not in LANGUAGES:
            message = f"the board has no labels in {language!r}"
            raise ParameterError.of(NOTEBOOK, "language", message, f"use {' or '.join(LANGUAGES)}")
        self._position = LANGUAGES.index(language)
        self.texts = (PageTexts(), _CHINESE)[self._position]

    def __call__(self, name: str, *values: object) -> str:
        """Return a text with `values` filled in."""
        text = LABELS[name][self._position]
        return text.format(*values) if values else text
